//! Machines with addresses of their own, made of network namespaces: what crosses between them can be cut, and what they
//! share is the processor.

use crate::support::child::Process;
use std::{
    env,
    net::Ipv4Addr,
    process::{Command, Stdio},
};

/// Set where a test runs for the second time, within a network that is its own.
const INSIDE: &str = "SHOAL_TEST_OWN_NETWORK";

/// Runs this test again in a network namespace of its own. Returns true within it: the test goes on only there.
pub(crate) fn in_own_network(test: &str) -> bool {
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let works = |way: &&[&str]| {
        let mut command = Command::new(way[0]);
        command.args(&way[1..]).args(["sh", "-c", "ip link add shoal0 type bridge && bridge link"]);
        command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
    };
    let ways: [&[&str]; 2] = [&["unshare", "-n"], &["unshare", "-rn"]];
    let way = ways.into_iter().find(works).expect("unshare and ip cannot make a network namespace here");
    let mut again = Command::new(way[0]);
    again.args(&way[1..]).arg(env::current_exe().unwrap()).env(INSIDE, "").stderr(Stdio::inherit());
    let output = again.args(["--exact", test, "--include-ignored", "--nocapture"]).output().unwrap();
    // A name that matches no test succeeds, too.
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && report.contains(" 1 passed;"),
        "{test} in its own network: {report:?}"
    );
    false
}

/// The machines, at one switch with whoever runs the test.
pub(crate) struct Hosts {
    /// Each holds a namespace open.
    holders: Vec<Process>,
}

impl Hosts {
    /// Starts `count` machines.
    pub(crate) fn start(count: usize) -> Self {
        run("ip link set lo up");
        run("ip link add switch type bridge");
        run("ip address add 10.77.0.254/24 dev switch");
        run("ip link set switch up");
        let hosts = Self { holders: (0..count).map(holder).collect() };
        for i in 0..count {
            let (holder, address) = (hosts.holders[i].id(), Self::address(i));
            run(&format!("ip link add port{i} type veth peer name wire{i}"));
            run(&format!("ip link set wire{i} netns {holder}"));
            hosts.run_on(i, "ip link set lo up");
            hosts.run_on(i, &format!("ip address add {address}/24 dev wire{i}"));
            hosts.run_on(i, &format!("ip link set wire{i} up"));
            run(&format!("ip link set port{i} master switch up"));
        }
        hosts
    }

    pub(crate) fn address(i: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, i as u8 + 1)
    }

    /// The same command, run on machine `i`.
    pub(crate) fn on(&self, i: usize, command: &Command) -> Command {
        let mut there = Command::new("nsenter");
        there.args(["-t", &self.holders[i].id().to_string(), "-n"]).arg(command.get_program());
        there.args(command.get_args());
        for (name, value) in command.get_envs() {
            value.into_iter().for_each(|value| {
                there.env(name, value);
            });
        }
        there
    }

    /// Cuts machine `i` off from all, or connects it again.
    pub(crate) fn connect(&self, i: usize, connected: bool) {
        run(&format!("ip link set port{i} {}", if connected { "up" } else { "down" }));
    }

    /// Keeps these machines from reaching each other, or lets them again; they reach all others, and clients reach them.
    pub(crate) fn estrange(&self, machines: &[usize], estranged: bool) {
        for i in machines {
            run(&format!("bridge link set dev port{i} isolated {}", if estranged { "on" } else { "off" }));
        }
    }

    fn run_on(&self, i: usize, command: &str) {
        run(&format!("nsenter -t {} -n {command}", self.holders[i].id()));
    }
}

fn holder(i: usize) -> Process {
    // Says something once the namespace is there.
    let script = "echo ready; exec sleep infinity";
    let holder =
        Process::start(format!("machine {i}"), Command::new("unshare").args(["-n", "sh", "-c", script]));
    while holder.stdout().is_empty() {
        std::thread::yield_now();
    }
    holder
}

pub(crate) fn run(command: &str) {
    let mut words = command.split(' ');
    let output = Command::new(words.next().unwrap()).args(words).output().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}
