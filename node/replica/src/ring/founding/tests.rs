use super::*;
use proptest::prelude::*;
use shoal_membership::{
    Addresses, Cluster,
    ring::{change, table},
};
use shoal_proto::types::{Phase, Settings, WriterId};
use std::sync::Arc;

const SERVICE: &str = "shoal:7382";

fn address(i: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, i as u8 + 1], 7382))
}

fn node(id: &str, gossip: SocketAddr) -> NodeInfo {
    NodeInfo {
        node_id: NodeId::new(id).unwrap(),
        generation: 7 * FIRST_GENERATION,
        addresses: Addresses { gossip: gossip.to_string(), ..Addresses::default() },
        zone: "z".into(),
        capacity: 100,
        ring: None,
        ready: false,
        live: true,
    }
}

/// Seeds, each with the addresses that DNS tells of.
type List<'a> = &'a [(&'a str, &'a [&'a str])];

fn seeds(list: List<'_>) -> Seeds {
    let parse = |found: &[&str]| found.iter().map(|address| address.parse().unwrap()).collect();
    list.iter().map(|(seed, found)| ((*seed).to_owned(), parse(found))).collect()
}

fn founders(list: List<'_>, told: Option<usize>) -> Founders {
    Founders::of(&seeds(list), told, "10.0.0.1:7382", |address| address.ip().to_string() == "10.9.9.9")
}

/// How first members are named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Naming {
    /// Each by its address.
    Addresses,
    /// Each by a name of its own, which DNS may come to know late or never.
    Names,
    /// All by one name, with their number.
    Told,
    /// All by one name.
    Service,
}

/// Nodes that start at their time and look at each other once a second. An election is one step: that it stays right when it
/// is not is shown where it is done.
struct World {
    naming: Naming,
    /// When each starts, and when DNS tells of it; none for never.
    starts: Vec<u64>,
    named: Vec<Option<u64>>,
    /// How much later each hears of DNS.
    lags: Vec<u64>,
    ids: Vec<String>,
    lulls: Vec<Lull>,
    records: Vec<Option<Arc<RingRecord>>>,
}

impl World {
    fn founders(&self, i: usize, now: u64) -> Founders {
        let is_known = |j: &usize| self.named[*j].is_some_and(|at| at + self.lags[i] <= now);
        let all = 0..self.starts.len();
        let seeds: Seeds = match self.naming {
            Naming::Addresses => {
                all.map(|j| (address(j).to_string(), BTreeSet::from([address(j)]))).collect()
            }
            Naming::Names => {
                let found = |j| Some(address(j)).filter(|_| is_known(&j)).into_iter().collect();
                all.map(|j| (format!("shoal-{j}.shoal:7382"), found(j))).collect()
            }
            Naming::Told | Naming::Service => {
                Seeds::from([(SERVICE.to_owned(), all.filter(is_known).map(address).collect())])
            }
        };
        let told = (self.naming == Naming::Told).then_some(self.starts.len());
        Founders::of(&seeds, told, &address(i).to_string(), |_| false)
    }

    fn view(&self, i: usize, now: u64) -> Arc<ClusterView> {
        let info = |j: usize| node(&self.ids[j], address(j));
        let cluster = Cluster::new(info(i));
        // Who has just started has met nobody yet.
        let others = (0..self.ids.len()).filter(|j| *j != i && self.starts[i].max(self.starts[*j]) < now);
        cluster.observe_nodes(others.map(info));
        self.records[i].iter().for_each(|record| cluster.publish_record(record.clone()));
        cluster.view()
    }

    fn second(&mut self, now: u64) {
        for i in (0..self.ids.len()).filter(|i| self.starts[*i] <= now).collect::<Vec<_>>() {
            let (founders, view) = (self.founders(i, now), self.view(i, now));
            let in_sight = |j: usize| view.nodes().contains_key(&NodeId::new(&self.ids[j]).unwrap());
            let newest = (0..self.ids.len()).filter(|j| in_sight(*j)).filter_map(|j| self.records[j].clone());
            let newest = newest.max_by_key(|record| record.number());
            if newest.as_ref().map(|record| record.number()) > self.records[i].as_ref().map(|r| r.number()) {
                self.records[i] = newest;
            } else if let Some(record) = self.records[i].clone() {
                let Some(seat) = founders.seat(&record, &view) else { continue };
                let me = member(&self.ids[i], 0, 7 * FIRST_GENERATION);
                self.records[i] = Some(Arc::new(change::seat(&record, &seat, me).unwrap()));
            } else {
                let sighted = founders.sight(&view);
                let lull = self.lulls[i].lasts(&founders, &sighted, Duration::from_secs(now));
                if founders.wait(&view, &sighted, lull).is_none() {
                    self.elect(i, &founders, &sighted, now);
                }
            }
        }
    }

    fn elect(&mut self, i: usize, founders: &Founders, sighted: &BTreeMap<String, NodeInfo>, now: u64) {
        let is_asked = |j: &usize| sighted.values().any(|node| node.node_id.as_str() == self.ids[*j]);
        let agrees = |j: &usize| self.founders(*j, now).voters() == founders.voters();
        let votes: Vec<usize> = (0..self.ids.len()).filter(is_asked).filter(agrees).collect();
        if votes.len() * 2 <= founders.voters().len() {
            return;
        }
        let members = founders.voters().into_iter().zip(1..).map(|(name, number)| match sighted.get(&name) {
            Some(node) => member(node.node_id.as_str(), number, node.generation),
            None => member(founders.name_of_absent(&name, number).unwrap().as_str(), number, 0),
        });
        let members: Vec<Member> = members.collect();
        let table = table::found(&members, 3, 4).unwrap();
        let id = 1 + i as u64;
        let record = RingRecord::new(id, 1, Phase::New, members, table, Settings::default()).unwrap();
        let record = Arc::new(record);
        votes.into_iter().for_each(|j| self.records[j] = Some(record.clone()));
    }
}

fn member(id: &str, number: usize, generation_floor: u64) -> Member {
    Member {
        node_id: NodeId::new(id).unwrap(),
        generation_floor,
        writer_id: WriterId::member(number.max(1) as u16).unwrap(),
        zone: "z".into(),
        capacity: 100,
        peer_address: String::new(),
        left_behind: false,
    }
}

fn naming() -> impl Strategy<Value = Naming> {
    prop_oneof![Just(Naming::Addresses), Just(Naming::Names), Just(Naming::Told), Just(Naming::Service)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// Whoever comes when, and whatever DNS tells whom when: one cluster is founded, and all first members end up in it.
    #[test]
    fn first_members_found_one_cluster_and_all_end_up_in_it(
        naming in naming(),
        nodes in proptest::collection::vec((0u64..60, 0u64..20, 0u64..5, any::<bool>(), 0u8..5), 1..6),
    ) {
        let count = nodes.len();
        // Nobody can know that more are to come than DNS tells for long: there only those who come in time are in.
        let start = |late: u64| if naming == Naming::Service { late % 4 } else { late };
        let starts: Vec<u64> = nodes.iter().map(|(late, ..)| start(*late)).collect();
        let named = nodes.iter().zip(&starts).enumerate().map(|(i, ((_, later, _, _, never), start))| {
            let later = if naming == Naming::Service { later % 4 } else { *later };
            // A minority may stay unknown, as long as they have names of their own or are counted.
            let is_unknown = *never == 0 && i * 2 + 2 < count && naming == Naming::Names;
            (!is_unknown).then_some(start + later)
        });
        let named: Vec<Option<u64>> = named.collect();
        let ids = nodes.iter().enumerate().map(|(i, (_, _, _, is_named, _))| {
            if *is_named { format!("cache-{i}") } else { address(i).to_string() }
        });
        let mut world = World {
            naming,
            lags: nodes.iter().map(|(_, _, lag, ..)| *lag).collect(),
            ids: ids.collect(),
            lulls: nodes.iter().map(|_| Lull::default()).collect(),
            records: vec![None; count],
            starts,
            named: named.clone(),
        };
        for now in 0..150 {
            world.second(now);
            let clusters: BTreeSet<u64> = world.records.iter().flatten().map(|r| r.cluster_id()).collect();
            prop_assert!(clusters.len() < 2, "{clusters:?} after {now} s");
        }
        for (i, record) in world.records.iter().enumerate() {
            let record = record.as_ref().unwrap();
            prop_assert_eq!(record.members().len(), count);
            let is_member = record.index_of(&NodeId::new(&world.ids[i]).unwrap()).is_some();
            // By what should it know that it is one?
            prop_assert!(is_member || named[i].is_none(), "{} is not in {:?}", world.ids[i], record.members());
        }
    }
}

#[test]
fn a_seed_of_several_is_one_member_and_a_name_alone_is_each_of_its_addresses() {
    let voters = |list: List<'_>, told| founders(list, told).voters();
    let (a, b, c) = ("10.0.0.1:7382", "10.0.0.2:7382", "10.0.0.3:7382");
    assert_eq!(voters(&[(a, &[a]), (b, &[b])], None), [a, b]);
    assert_eq!(voters(&[("n1:1", &[a]), ("n2:1", &[]), ("n3:1", &[b, c])], None), ["n1:1", "n2:1", "n3:1"]);
    assert_eq!(voters(&[(SERVICE, &[a])], None), [SERVICE]);
    assert_eq!(voters(&[(SERVICE, &[c, a, b])], None), [a, b, c]);
    assert_eq!(voters(&[(SERVICE, &[a, b])], Some(3)), [a, b, "3@shoal:7382"]);
    assert_eq!(voters(&[("x:1", &[a]), ("y:1", &[a, b, c])], Some(3)), [a, b, c]);
    // The same node under other addresses.
    assert_eq!(voters(&[(SERVICE, &[a, "[fd00::1]:7382"])], None), [SERVICE]);
    assert_eq!(voters(&[(SERVICE, &[a, "10.9.9.9:7382"])], None), [SERVICE]);
}

#[test]
fn how_long_others_are_waited_for_depends_on_how_sure_it_is_who_they_are() {
    let (a, b, c) = ("10.0.0.1:7382", "10.0.0.2:7382", "10.0.0.3:7382");
    let cluster = Cluster::new(node("n0", address(0)));
    cluster.observe_nodes([node("n1", address(1))]);
    let view = cluster.view();
    let patience = |list: List<'_>, told| {
        let founders = founders(list, told);
        let sighted = founders.sight(&view);
        (0..60).find(|s| founders.wait(&view, &sighted, Duration::from_secs(*s)).is_none())
    };
    assert_eq!(patience(&[(a, &[a]), (b, &[b])], None), Some(0));
    assert_eq!(patience(&[(a, &[a]), (b, &[b]), (c, &[c])], None), Some(5));
    assert_eq!(patience(&[(a, &[a]), (c, &[c])], None), None);
    assert_eq!(patience(&[("n0:1", &[a]), ("n1:1", &[b]), ("n2:1", &[])], None), Some(5));
    assert_eq!(patience(&[(SERVICE, &[a, b])], None), Some(10));
    assert_eq!(patience(&[(SERVICE, &[a, b, c])], None), Some(30));
    assert_eq!(patience(&[(SERVICE, &[a])], None), Some(30));
    assert_eq!(patience(&[(SERVICE, &[a])], Some(1)), Some(0));
    assert_eq!(patience(&[(SERVICE, &[a, b])], Some(3)), Some(5));
    assert_eq!(patience(&[(SERVICE, &[a, b, c])], Some(2)), None);
    assert_eq!(patience(&[("localhost:7382", &[a])], None), Some(0));
    // Two nodes behind a name that counts as one could each vote for it.
    assert_eq!(patience(&[("x:1", &[a, b]), ("y:1", &[c])], None), None);
}

#[test]
fn a_seat_is_taken_by_whom_it_was_kept_for() {
    let (a, b, c) = ("10.0.0.1:7382", "10.0.0.2:7382", "10.0.0.3:7382");
    let list: List<'_> = &[(a, &[a]), (b, &[b]), (c, &[c])];
    let record = |absent: &str| {
        let members = vec![
            member("n1", 1, 7 * FIRST_GENERATION),
            member("n2", 2, 7 * FIRST_GENERATION),
            member(absent, 3, 0),
        ];
        let table = table::found(&members, 3, 4).unwrap();
        RingRecord::new(7, 1, Phase::New, members, table, Settings::default()).unwrap()
    };
    let view = |gossip: usize| Cluster::new(node("me", address(gossip))).view();
    let seat = |absent: &str, list: List<'_>, gossip| {
        founders(list, None).seat(&record(absent), &view(gossip)).map(|seat| seat.to_string())
    };
    assert_eq!(seat(c, list, 2).as_deref(), Some(c));
    assert_eq!(seat(c, list, 1), None, "that one may still come");
    assert_eq!(seat(c, list, 7), None, "a gateway stays one");
    let names: List<'_> = &[("x:1", &[a]), ("y:1", &[b]), ("z:1", &[c])];
    assert_eq!(seat("z:1", names, 2).as_deref(), Some("z:1"));
    assert_eq!(seat("10.0.0.9:7382", names, 2).as_deref(), Some("10.0.0.9:7382"), "it has moved meanwhile");
    // Somebody came, and is away again.
    let cluster = Cluster::new(node("me", address(2)));
    cluster.publish_record(Arc::new(record(c)));
    cluster.observe_generation(&NodeId::new(c).unwrap(), FIRST_GENERATION);
    assert_eq!(founders(list, None).seat(&record(c), &cluster.view()), None);
}
