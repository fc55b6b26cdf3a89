//! Stands in for the controls in a build without the simulator. Tests compile there, and no cluster ever exists.

use super::host::{Action, Task};
use crate::{
    fault::{FaultKind, Step},
    options::Options,
};
use shoal_client::{Client, ClientConfig, Key};

pub(crate) enum Controls {}

impl Controls {
    pub(super) fn options(&self) -> &Options {
        match *self {}
    }

    pub(super) fn size(&self) -> usize {
        match *self {}
    }

    pub(super) fn owners(&self, _: &Key) -> Vec<usize> {
        match *self {}
    }

    pub(super) async fn connect(&self, _: Option<usize>, _: ClientConfig) -> Client {
        match *self {}
    }

    pub(super) async fn change_members(&self, _: usize, _: fn(usize) -> Step) -> bool {
        match *self {}
    }

    pub(super) async fn take(&self, _: Step) {}

    pub(super) async fn step(&self, _: &str) -> bool {
        match *self {}
    }

    pub(super) fn spawn_on(&self, _: &str, _: Task) {}

    pub(super) fn act_on(&self, _: &str, _: Action) {}

    pub(super) async fn begin(&self, _: FaultKind, _: &[usize], _: Vec<Step>) {}

    pub(super) fn end(&self, _: FaultKind, _: Option<usize>) {}

    pub(super) async fn recover(&self) -> Result<(), String> {
        match *self {}
    }
}
