use super::*;

fn healthy(members: usize) -> Facts {
    let member = |number| Node {
        id: format!("n{number}"),
        is_member: true,
        is_voter: true,
        is_live: true,
        is_ready: true,
        ..Node::default()
    };
    Facts { nodes: (0..members).map(member).collect(), keys_without_quorum: 0.0 }
}

fn kill(node: &mut Node) {
    node.is_live = false;
    node.down_for = Some(Duration::from_millis(61_500));
    node.dial_error = Some("connect: Connection refused (os error 111)".into());
}

#[test]
fn each_fault_of_a_member_has_one_cause_with_its_remedy() {
    type Fault = fn(&mut Node);
    let cases: [(Fault, &str, &str); 10] = [
        (kill, "n1 has been down for 1m 1s: nothing listens", "`shoal serve --replace n1`"),
        (|it| it.is_live = false, "may be frozen", "resume or restart"),
        (|it| it.is_slow = true, "n1 is slow", "`shoal serve --replace n1`"),
        (|it| it.is_ready = false, "n1 is copying", "`shoal health ready`"),
        (
            |it| (it.is_ready, it.symptoms.notice) = (false, Some(format!("{AWAITS_CALL} n2"))),
            "n1 has its keys, and waits",
            "from n2",
        ),
        (|it| it.undialled_by = Some("n2".into()), "n1 runs, but n2 cannot dial", "advertise_grpc"),
        (|it| it.symptoms.unsaved = Some("No space".into()), "No space", "Free space"),
        (|it| it.symptoms.refused_writes = 1, "memory is full", "`shoal config set max_memory"),
        (|it| it.symptoms.failed_requests = 2, "2 of its last 2", "shoal top"),
        (
            |it| {
                (it.is_live, it.dial_error) = (false, Some("peer does not know this cluster's secret".into()))
            },
            "another secret",
            "secret_file",
        ),
    ];
    for (fault, problem, remedy) in cases {
        let mut facts = healthy(3);
        fault(&mut facts.nodes[1]);
        let lines = Diagnosis::of(&facts).lines();
        let [verdict, cause] = &lines[..] else { panic!("{lines:?}") };
        assert!(verdict.starts_with("DEGRADED: all keys have a quorum"), "{verdict}");
        assert!(cause.contains(problem) && cause.contains(remedy), "{cause}");
    }
}

#[test]
fn a_node_that_has_left_a_rare_failure_and_a_stranger_degrade_nothing() {
    let mut facts = healthy(3);
    facts.nodes.push(Node { id: "left".into(), ..Node::default() });
    facts.nodes[0].symptoms = Symptoms { requests: 200, failed_requests: 1, ..Symptoms::default() };
    assert_eq!(Diagnosis::of(&facts).lines(), ["OK: all keys have a quorum"]);
    facts.nodes[0].symptoms.other_secret = 1;
    let Diagnosis { verdict, causes, failed_requests_ratio, .. } = Diagnosis::of(&facts);
    assert_eq!((&*verdict, &*causes[0].kind, failed_requests_ratio), ("OK", "refused_secret", 0.005));
}

#[test]
fn half_of_a_large_cluster_is_no_majority_and_takes_three_lines() {
    let mut facts = Facts { keys_without_quorum: 0.5, ..healthy(100) };
    facts.nodes[51..].iter_mut().for_each(kill);
    assert!(Diagnosis::of(&facts).is_unavailable() && Diagnosis::of(&facts).lost_majority().is_none());
    kill(&mut facts.nodes[50]);
    let lines = Diagnosis::of(&facts).lines();
    let [verdict, majority, dead] = &lines[..] else { panic!("{lines:?}") };
    assert!(verdict.starts_with("UNAVAILABLE: 50.0 % of the keys have no quorum; 50 of 100"), "{verdict}");
    assert!(majority.ends_with("`shoal recover`."), "{majority}");
    assert!(dead.ends_with("likewise n51, n52, n53, n54, n55 and 44 more. Start it again."), "{dead}");
}

#[test]
fn a_node_without_a_ring_waits_and_is_not_rebuilding() {
    let symptoms = Symptoms { notice: Some("waits for b".into()), ..Symptoms::default() };
    let nodes = vec![Node { id: "a".into(), is_live: true, symptoms, ..Node::default() }];
    let lines = Diagnosis::of(&Facts { nodes, ..Facts::default() }).lines();
    assert_eq!((&*lines[0], lines.len()), ("WAITING: this node is in no cluster yet", 2));
    assert!(lines[1].starts_with("  a waits for b. Start the seed nodes."), "{lines:?}");
}

#[test]
fn different_notices_stay_apart_up_to_a_bound() {
    let mut facts = healthy(2 * CAUSES);
    facts.nodes.iter_mut().for_each(|node| node.symptoms.notice = Some(format!("is {}", node.id)));
    assert_eq!(Diagnosis::of(&facts).causes.len(), CAUSES);
}

#[test]
fn vitals_name_their_cause_and_the_mistakes_of_clients_degrade_nothing() {
    use crate::testing::node_id;
    type Fault = fn(&mut Vitals);
    let cases: [(Fault, &str); 14] = [
        (|it| it.refused_connections = 5, "DEGRADED refused_connections n1"),
        (|it| (it.refused_connections, it.connections) = (5, 501), "OK"),
        (|it| it.evicted_connections = 5, "OK evicted_connections n1"),
        (|it| it.failed_handshakes = 5, "OK failed_handshakes n1"),
        (|it| it.failed_logins = 5, "OK failed_logins n1"),
        (|it| it.failed_logins = 4, "OK"),
        (|it| it.forbidden_requests = 5, "OK forbidden_requests n1"),
        (|it| it.over_quota = 5, "OK over_quota n1"),
        (|it| it.loss = Some((8, Duration::ZERO)), "DEGRADED lost_data n1"),
        (|it| it.loss = Some((8, Duration::from_secs(600))), "OK earlier_loss n1"),
        (|it| it.restarts = vec![(node_id(0), 2), (node_id(2), 3)], "DEGRADED crash_loop n2"),
        (|it| it.proxied = vec![node_id(0)], "OK proxied n1"),
        (|it| it.settings[0].1 = "stop".into(), "OK other_settings n1"),
        (|it| it.settings[0].0 = "of_a_later_release".into(), "OK"),
    ];
    for (fault, expected) in cases {
        let usual = Vitals { settings: vec![("on_loss".into(), "reset".into())], ..Vitals::default() };
        let mut vitals = BTreeMap::from(["n0", "n1", "n2"].map(|id| (id.to_owned(), usual.clone())));
        fault(vitals.get_mut("n1").unwrap());
        assert_eq!(in_short(&healthy(3), &Details { vitals, ..Details::default() }), expected);
    }
}

/// The verdict, and each cause with its nodes. The metric must count the same.
fn in_short(facts: &Facts, details: &Details) -> String {
    let Diagnosis { verdict, causes, .. } = Diagnosis::with_details(facts, details);
    let counted = Diagnosis::counts(facts, details).into_iter().filter(|(.., count)| *count > 0);
    assert!(
        counted.map(|(kind, _, count)| (kind, count)).eq(causes.iter().map(|it| (&*it.kind, it.nodes.len())))
    );
    causes.iter().fold(verdict, |text, it| format!("{text} {} {}", it.kind, names(&it.nodes)))
}

#[test]
fn what_a_node_reads_off_itself_is_a_cause() {
    use shoal_proto::types::RegionStatus;
    type Fault = fn(&mut Readings);
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let cases: [(Fault, &str); 24] = [
        (|_| (), "OK"),
        (|it| it.certificate_left = Some(Duration::ZERO), "DEGRADED certificate_expired n1"),
        (|it| it.certificate_left = Some(13 * DAY), "OK certificate_expires n1"),
        (|it| it.refused_files = vec!["TLS".into()], "DEGRADED refused_files n1"),
        (|it| it.lacks_tokens = true, "OK no_tokens n1"),
        (|it| it.ten_minutes.wrong_passwords = 30, "OK failed_logins n1"),
        (|it| it.regions[0].problem = Some("refused".into()), "DEGRADED region_down n1"),
        (|it| (it.regions[0].behind, it.uptime) = (None, DAY), "DEGRADED region_behind n1"),
        (|it| it.regions[0].behind = None, "OK"),
        (|it| it.ten_minutes.region_gaps = 1, "OK region_gap n1"),
        (|it| it.other_ring = Some(("n0".into(), DAY)), "DEGRADED other_ring n1"),
        (|it| it.other_ring = Some(("n0".into(), Duration::from_secs(10))), "OK"),
        (|it| it.tombstone_pressure = 1.1, "OK tombstone_pressure n1"),
        (|it| (it.ten_minutes.dropped_tombstones, it.misses_members) = (1, true), "OK dropped_tombstones n1"),
        (|it| it.ten_minutes.dropped_hints = 1, "OK dropped_hints n1"),
        (|it| it.ten_minutes.flash_errors = 1, "DEGRADED flash_failing n1"),
        (|it| (it.minute.flash_reads, it.minute.flash_read_nanos) = (10, 110_000_000), "OK flash_slow n1"),
        (|it| it.minute.flash_refused = 1, "OK flash_refuses n1"),
        (
            |it| (it.ten_minutes.misses_without_home, it.late_home) = (50, Some("n2".into())),
            "OK late_home n1",
        ),
        (|it| (it.ten_minutes.misses_without_home, it.late_home) = (49, Some("n2".into())), "OK"),
        (
            |it| {
                (it.ten_minutes.misses_without_home, it.ten_minutes.reads, it.late_home) =
                    (90, 90_000, Some("n2".into()))
            },
            "OK",
        ),
        (|it| (it.minute.reads, it.minute.slow_reads) = (1_000, 11), "OK slow_reads n1"),
        (|it| (it.minute.reads, it.minute.slow_reads) = (1_000, 10), "OK"),
        (|it| it.hot_keys = 1, "OK hot_keys n1"),
    ];
    for (fault, expected) in cases {
        let behind = Some(Duration::from_secs(5));
        let region =
            RegionStatus { name: "us".into(), problem: None, lag: None, behind, backlog_bytes: 0, gaps: 0 };
        let mut readings =
            Readings { certificate_left: Some(15 * DAY), regions: vec![region], ..Readings::default() };
        fault(&mut readings);
        let troubles = [("n1".into(), Troubles { found: readings.troubles(), ..Troubles::default() })].into();
        assert_eq!(in_short(&healthy(3), &Details { troubles, ..Details::default() }), expected);
    }
}

#[test]
fn only_the_newest_backup_counts_and_not_for_ever() {
    const HOUR: Duration = Duration::from_secs(3600);
    for (ages, expected) in [([9, 1], "OK"), ([9, 3], "OK old_backup n1"), ([900, 300], "OK")] {
        let of = |node: usize| Troubles { backup: Some((ages[node] * HOUR, HOUR)), ..Troubles::default() };
        let troubles = [0, 1].map(|node| (format!("n{node}"), of(node))).into();
        assert_eq!(in_short(&healthy(3), &Details { troubles, ..Details::default() }), expected);
    }
}

#[test]
fn failures_warn_from_one_in_a_thousand_and_degrade_from_one_in_a_hundred() {
    for (failed_requests, expected) in
        [(9, "OK"), (10, "OK rare_failures n0"), (100, "DEGRADED failed_requests n0")]
    {
        let mut facts = healthy(3);
        facts.nodes[0].symptoms = Symptoms { requests: 10_000, failed_requests, ..Symptoms::default() };
        assert_eq!(in_short(&facts, &Details::default()), expected);
    }
}

#[test]
fn a_member_that_answers_without_gossip_points_to_the_gossip_port() {
    let lines =
        Diagnosis::with_details(&healthy(3), &Details { unheard: vec!["n1".into()], ..Details::default() })
            .lines();
    assert!(lines[0].starts_with("DEGRADED") && lines[1].contains("gossip port for UDP"), "{lines:?}");
}

#[test]
fn few_copies_are_told_unless_an_operator_has_chosen_them() {
    let degrades = |members, copies| {
        FewCopies::of(&crate::testing::view_of(members, copies, 8), 3).map(|it| it.degrades())
    };
    assert_eq!(
        [degrades(1, 1), degrades(2, 1), degrades(3, 2), degrades(3, 3)],
        [Some(false), None, None, None]
    );
}
