//! Joins in the middle of which a process is killed: they come to their end or are given up, and nothing is lost.

use crate::{
    members::processes::Processes,
    support::{
        child::{Process, run, shoal},
        cluster::{answer, at, connect, eventually},
        load::Load,
        raw::{http_get, metric},
    },
};
use shoal_proto::types::Consistency;

const MEMBERS: usize = 3;
const JOINER: usize = MEMBERS;
/// Enough for many pages, so that there is a middle.
const KEYS: usize = 200;
const VALUE: usize = 16 << 10;
const CHANGE_IS_OVER: u64 = 3;

struct Joining {
    processes: Processes,
    load: Load,
    /// `shoal join`, which waits for the end.
    command: Process,
}

impl Joining {
    /// A fourth node that is to become a member on the word of `asked`, and has been frozen while it took over what it is to own.
    /// Clients are served by all but `doomed`.
    async fn begin(asked: usize, doomed: usize) -> Self {
        // The members must bear with the frozen joiner until the test has looked at them, and give it up before the test does.
        let patience = if doomed == JOINER { "20s" } else { "60s" };
        let processes = Processes::start_with(MEMBERS, 1, ["--rebuild-patience", patience]);
        processes.all_ready().await;
        let mut client = connect(processes.listen[0].resp).await;
        let value = vec![b'v'; VALUE];
        for n in 0..KEYS {
            let set = at(Consistency::Quorum, "SET").arg(format!("large {n}")).arg(&value).to_owned();
            answer::<()>(&set, &mut client).await;
        }
        let frontends: Vec<_> =
            (0..MEMBERS).filter(|i| *i != doomed).map(|i| processes.listen[i].resp).collect();
        let load = Load::start(&frontends, 4, 3);
        let (node, asked) = (processes.listen[JOINER].gossip, processes.listen[asked].grpc);
        eventually("the fourth node is known", async || {
            let status = run(&["status", "--json", "--node", &asked.to_string()], b"").await.json();
            status["nodes"].as_array().unwrap().iter().any(|n| n["node_id"] == node.to_string())
        })
        .await;
        let mut join = shoal();
        join.args(["join", &node.to_string(), "--node", &asked.to_string()]);
        let mut command = Process::start("shoal join", &mut join);
        let http = processes.listen[JOINER].http;
        eventually("it has taken over something", async || {
            // Busy members may not agree within the time that the command gives them. An operator would repeat it, too.
            if command.stderr().contains("error:") {
                eprintln!("{}", command.stderr());
                command = Process::start("shoal join", &mut join);
            }
            metric(&http_get(http, "/metrics").await.1, "shoal_rebuild_entries_total") > 0
        })
        .await;
        processes.running[JOINER].signal("STOP");
        Self { processes, load, command }
    }

    async fn status(&self, through: usize) -> serde_json::Value {
        let node = self.processes.listen[through].grpc.to_string();
        run(&["status", "--json", "--node", &node], b"").await.json()
    }

    async fn kill_in_the_middle(&mut self, victim: usize, through: usize) {
        let status = self.status(through).await;
        assert_ne!(status["phase"], CHANGE_IS_OVER, "it was too quick");
        assert!(status["change"]["vnodes_done"].is_u64(), "{status}");
        self.processes.running[victim].kill();
    }

    /// Waits until `through` has it that the change is over, with so many members. On a busy machine the copying takes minutes, so
    /// the deadline holds for each further vnode.
    async fn until_members_are(&self, through: usize, members: usize) {
        let (mut is_over, mut most_done) = (false, None);
        while !is_over {
            eventually(&format!("there are {members} members, or more vnodes are done"), async || {
                let status = self.status(through).await;
                let nodes = status["nodes"].as_array().unwrap();
                is_over = status["phase"] == CHANGE_IS_OVER
                    && nodes.iter().filter(|n| n["role"] == "member").count() == members;
                let before = most_done;
                most_done = before.max(status["change"]["vnodes_done"].as_u64());
                is_over || most_done > before
            })
            .await;
        }
    }

    /// The killed process comes back; everything that was acknowledged is found through every node.
    async fn check(mut self, victim: usize) -> Processes {
        self.processes.running[victim] = self.processes.serve(victim);
        self.processes.ready(victim).await;
        let mut seen = self.load.stop().await;
        eprintln!("{} requests, {} errors", seen.requests, seen.errors.len());
        assert!(seen.cells.iter().any(|cell| cell.was_acknowledged()));
        for i in 0..=JOINER {
            let mut client = connect(self.processes.listen[i].resp).await;
            for cell in &mut seen.cells {
                eventually("the key is read", async || cell.read(&mut client).await.is_ok()).await;
            }
            for n in 0..KEYS {
                let strlen = at(Consistency::Quorum, "STRLEN").arg(format!("large {n}")).to_owned();
                let length: usize = answer(&strlen, &mut client).await;
                assert_eq!(length, VALUE, "'large {n}' through node {i}");
            }
        }
        self.processes
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_goes_on_without_one_it_takes_over_from() {
    let source = 2;
    let mut joining = Joining::begin(0, source).await;
    joining.kill_in_the_middle(source, 0).await;
    joining.processes.running[JOINER].signal("CONT");
    joining.until_members_are(0, 4).await;
    assert_eq!(joining.command.ended().await.code(), Some(0), "{}", joining.command.stderr());
    joining.check(source).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_goes_on_without_the_one_that_proposed_it() {
    let proposer = 0;
    let mut joining = Joining::begin(proposer, proposer).await;
    joining.kill_in_the_middle(proposer, 1).await;
    joining.processes.running[JOINER].signal("CONT");
    joining.until_members_are(1, 4).await;
    joining.check(proposer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_is_given_up_when_the_joiner_dies_and_can_be_begun_again() {
    let mut joining = Joining::begin(0, JOINER).await;
    joining.kill_in_the_middle(JOINER, 0).await;
    joining.until_members_are(0, MEMBERS).await;
    assert_eq!(joining.command.ended().await.code(), Some(2), "{}", joining.command.stderr());
    let processes = joining.check(JOINER).await;
    let [node, asked] = [processes.listen[JOINER].gossip, processes.listen[1].grpc].map(|a| a.to_string());
    eventually("it joins", async || {
        let again = run(&["join", &node, "--node", &asked], b"").await;
        // It has only just started: it is waited for.
        assert!(!again.stderr.contains("in sight"), "{}", again.stderr);
        eprintln!("{}", again.stderr);
        again.code == Some(0)
    })
    .await;
}
