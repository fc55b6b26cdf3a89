//! Copies the most used entries ahead of the rest. A rebuilding owner answers reads at ONE with the values that it has.

use super::{Pace, Pulls, Rebuild, Refused};
use shoal_proto::types::Vnode;

impl Rebuild {
    /// Asks every source, since each counts only the reads that it has served. The full copy makes up for any failure.
    pub(super) async fn warm_up(&self, pulls: &Pulls) {
        for ((source, generation), told) in pulls {
            let vnodes: Vec<Vnode> = told.iter().map(|(vnode, _)| *vnode).collect();
            let (mut after, mut pace) = (None, Pace::new());
            loop {
                let page = self.pull_page(source, *generation, &vnodes, after, true).await;
                // A source that keeps no counts has no most used keys.
                let Some(page) = page.filter(|page| page.uses.len() == page.entries.len()) else { break };
                self.metrics.rebuild_warm_entries.inc_by(page.entries.len() as u64);
                after = page.next;
                let mut refused = Refused::new();
                self.take_over(page, &mut refused).await;
                if after.is_none() || !refused.is_empty() {
                    break;
                }
                pace.rest().await;
            }
        }
    }
}
