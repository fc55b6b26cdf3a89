//! The machines on which a test and its application run.

use super::host::{Action, Task};
use crate::journal::Journal;
use madsim::{net::NetSim, runtime::Handle, task::NodeId as Machine};
use parking_lot::Mutex;
use std::{collections::BTreeMap, net::Ipv4Addr, sync::OnceLock};

#[derive(Default)]
pub(crate) struct Hosts {
    test: OnceLock<Machine>,
    named: Mutex<BTreeMap<String, Machine>>,
}

impl Hosts {
    /// Notes that the test itself runs on the caller's machine.
    pub(super) fn enter_test(&self) {
        self.test.get_or_init(madsim::plugin::node);
    }

    /// The name of the caller's machine, if it is one of these.
    pub(super) fn current(&self) -> Option<String> {
        let machine = madsim::plugin::node();
        let name =
            self.named.lock().iter().find(|(_, other)| **other == machine).map(|(name, _)| name.clone());
        name.or_else(|| (self.test.get() == Some(&machine)).then(|| "test".to_owned()))
    }

    pub(super) fn spawn(&self, journal: &Journal, name: &str, task: Task) {
        let (machine, handle) = (self.machine(name), Handle::current());
        if handle.is_exit(machine) {
            handle.restart(machine);
            journal.end_faults(&format!("host {name} has crashed"));
            journal.end_faults(&format!("host {name} is paused"));
        }
        handle
            .get_node(machine)
            .expect("it was created")
            .spawn(async move { drop(madsim::task::spawn_local(task())) });
    }

    pub(super) fn act(&self, journal: &Journal, name: &str, action: Action) {
        let (machine, handle, net) = (self.machine(name), Handle::current(), NetSim::current());
        match action {
            Action::Crash => {
                // The simulator would drop paused tasks on the caller's machine, where their destructors could still send.
                self.act(journal, name, Action::Resume);
                handle.kill(machine);
            }
            Action::Pause => handle.pause(machine),
            Action::Resume => handle.resume(machine),
            Action::CutOff => net.clog_node(machine),
            Action::Reconnect => net.unclog_node(machine),
        }
        let fault = match action {
            Action::Crash => format!("host {name} has crashed"),
            Action::Pause | Action::Resume => format!("host {name} is paused"),
            Action::CutOff | Action::Reconnect => format!("host {name} is cut off"),
        };
        match action {
            Action::Resume | Action::Reconnect => journal.end_faults(&fault),
            _ => journal.begin_fault(&fault, &fault),
        }
    }

    /// Ends all pauses and cuts.
    pub(super) fn recover(&self, journal: &Journal) {
        let names = Vec::from_iter(self.named.lock().keys().cloned());
        for name in names {
            self.act(journal, &name, Action::Resume);
            self.act(journal, &name, Action::Reconnect);
        }
    }

    fn machine(&self, name: &str) -> Machine {
        let mut named = self.named.lock();
        let [high, low] = u16::try_from(named.len()).expect("a test has at most 65,536 hosts").to_be_bytes();
        *named.entry(name.to_owned()).or_insert_with(|| {
            Handle::current()
                .create_node()
                .name(format!("host {name}"))
                .ip(Ipv4Addr::new(10, 2, high, low).into())
                .build()
                .id()
        })
    }
}
