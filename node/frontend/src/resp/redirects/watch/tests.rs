use super::*;
use crate::resp::{
    redirects::testing::{map, without_third},
    testing::ThreeNodes,
};
use bytes::Bytes;
use shoal_membership::ring;

const NOW: UnixMillis = UnixMillis(1_000_000);

fn watch(nodes: usize) -> Watch {
    Watch { map: Some(Arc::new(map(nodes))), ..Watch::default() }
}

fn client(library: &'static str) -> Session {
    let session = Session::new(1, "client:1".into(), "node:1".into(), NOW, None);
    Session { library: Bytes::from_static(library.as_bytes()), ..session }
}

/// The slots of many keys that have nothing in common.
fn slots() -> impl Iterator<Item = u16> {
    (0..5_000).map(|n| ring::slot(format!("user:{n}").as_bytes()))
}

/// What the first of three nodes is asked for by clients that take it for the owner of what the third comes first for.
fn stale() -> impl Iterator<Item = u16> {
    let places = map(3).places;
    slots().filter(move |slot| places[usize::from(*slot)] != 1)
}

/// Where a client is sent that reads these slots, one after the other, a second apart.
fn told(watch: &mut Watch, session: &Session, slots: impl Iterator<Item = u16>) -> Vec<(u16, String)> {
    let later = |n: usize| UnixMillis(NOW.0 + 1_000 * n as u64);
    let tell =
        |(n, slot)| Some((slot, watch.redirect(&Redirects::default(), session, slot, true, later(n))?));
    slots.enumerate().filter_map(tell).collect()
}

#[test]
fn who_passes_over_a_node_is_sent_there_a_few_times() {
    let (map, told) = (map(3), told(&mut watch(3), &client("redis-py"), stale()));
    assert_eq!(told.len(), REDIRECTS as usize);
    assert!(told.iter().all(|(slot, to)| map.places[usize::from(*slot)] == 2 && to == "host:2"), "{told:?}");
}

#[test]
fn who_has_asked_again_is_left_alone() {
    let (mut watch, client, places) = (watch(3), client("ioredis"), map(3).places);
    let at_once: Vec<String> =
        stale().filter_map(|slot| watch.redirect(&Redirects::default(), &client, slot, true, NOW)).collect();
    assert_eq!(at_once, ["host:2"]);
    let fresh = slots().filter(|slot| places[usize::from(*slot)] == 0);
    assert!(told(&mut watch, &client, fresh).is_empty());
}

#[test]
fn who_does_not_route_by_slots_is_never_redirected() {
    for nodes in 1..=12 {
        assert!(told(&mut watch(nodes), &client("redis-py"), slots()).is_empty(), "{nodes} nodes");
    }
    // All of them lie in one quarter of the slots, though nobody chose them for that.
    let places = map(4).places;
    let numbered: Vec<u16> =
        (100..900).step_by(4).map(|n| ring::slot(format!("b{n}:v1").as_bytes())).collect();
    assert!(numbered.iter().all(|slot| places[usize::from(*slot)] == 1));
    assert!(told(&mut watch(4), &client("redis-py"), numbered.into_iter()).is_empty());
}

#[test]
fn where_a_part_is_one_half_of_the_slots_somebody_must_have_asked_for_them() {
    // The first of four nodes is taken for the owner of what the second comes first for.
    let places = map(4).places;
    let stale = || slots().filter(|slot| places[usize::from(*slot)] < 2);
    let redirects = Redirects::default();
    let told = |redirects: &Redirects| {
        let (mut watch, client) = (watch(4), client("redis-py"));
        stale().find_map(|slot| watch.redirect(redirects, &client, slot, true, NOW))
    };
    assert_eq!(told(&redirects), None);
    redirects.asks("another:1");
    assert_eq!(told(&redirects), None);
    redirects.asks("client:2");
    assert_eq!(told(&redirects).as_deref(), Some("host:1"));
}

#[test]
fn only_who_follows_is_redirected_and_only_by_a_read_that_came_alone() {
    let replicas = Session { reads_replicas: true, ..client("redis-py") };
    for (session, redirects) in [
        (client("ioredis(bull)"), REDIRECTS as usize),
        (client("Lettuce"), 0),
        (client("jedis"), 0),
        (client(""), 0),
        (replicas, 0),
    ] {
        assert_eq!(told(&mut watch(3), &session, stale()).len(), redirects, "{:?}", session.library);
    }
    let (mut watch, client) = (watch(3), client("redis-py"));
    assert!(stale().all(|slot| watch.redirect(&Redirects::default(), &client, slot, false, NOW).is_none()));
}

#[test]
fn moves_name_the_slots_that_have_another_first_node() {
    let (before, after) = (map(3), without_third());
    assert_eq!(before.moves_to(&after), [(["host:2", "host:1"], "10923-16383".to_owned())].into());
    assert!(before.moves_to(&before).is_empty());
}

#[test]
fn a_router_is_redirected_once_after_a_death_if_it_has_read_only_this_nodes_keys() {
    let places = map(3).places;
    let own = || slots().filter(|slot| places[usize::from(*slot)] == 0);
    let pinging = Session { has_pinged: true, ..client("redis-rs") };
    let after_death = |session: &Session, earlier: Vec<u16>, later: usize| {
        let (redirects, mut watch) = (Redirects::default(), Watch::default());
        redirects.update(Arc::new(map(3)));
        assert!(watch.is_on(&redirects) && told(&mut watch, session, earlier.into_iter()).is_empty());
        redirects.update(Arc::new(without_third()));
        assert!(watch.is_on(&redirects));
        Vec::from_iter(told(&mut watch, session, own().take(later)).into_iter().map(|(_, address)| address))
    };
    assert_eq!(after_death(&pinging, own().take(20).collect(), 1), ["host:0"]);
    assert_eq!(after_death(&client("go-redis(,go1.26)"), Vec::new(), 500), ["host:0"]);
    assert!(after_death(&pinging, own().take(10).collect(), 10).is_empty(), "too few keys");
    assert!(after_death(&pinging, slots().take(20).collect(), 500).is_empty(), "it has read other keys");
    assert!(after_death(&client("redis-rs"), own().take(20).collect(), 500).is_empty());
}

#[test]
fn connections_are_watched_anew_when_nodes_have_come_or_gone() {
    let (redirects, mut watch) = (Redirects::default(), Watch::default());
    assert!(!watch.is_on(&redirects));
    for _ in 0..2 {
        redirects.update(Arc::new(Map::of(&ThreeNodes, Mode::Cluster, false).unwrap()));
        assert!(watch.is_on(&redirects));
        assert_eq!(watch.map.take().unwrap().nodes[1].address, "127.0.0.1:2");
        assert!(!watch.is_on(&redirects));
    }
}
