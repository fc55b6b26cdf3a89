//! Finds out which regions answer.

use super::{Shared, is_outage};
use crate::config::PROBES;
use crate::{CallOptions, ClientError, Consistency, Key, site::Site};
use futures::future::join_all;
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// Probes all regions until the last handle is `gone`. A region is down after so long a `silence`.
pub(super) async fn run(shared: Arc<Shared>, silence: Duration, gone: oneshot::Receiver<()>) {
    let probes = (0..shared.sites.len()).map(|region| follow(&shared, region, silence));
    tokio::select! {
        biased;
        _ = gone => {}
        _ = join_all(probes) => {}
    }
}

async fn follow(shared: &Shared, region: usize, silence: Duration) {
    let (site, began, mut number) = (&shared.sites[region].1, Instant::now(), 0_u8);
    loop {
        let answered = async {
            loop {
                sleep(silence / PROBES).await;
                number = number.wrapping_add(1);
                if probe(site, number, silence / 2).await.is_ok() {
                    return;
                }
            }
        };
        let is_up = timeout(silence, answered).await.is_ok();
        shared.note(region, is_up, began.elapsed());
        if !is_up {
            site.recover().await;
        }
    }
}

/// Reads at QUORUM, which no cached copy answers. Keys vary, so that a few dead owners do not condemn a region.
pub(super) async fn probe(site: &Site, number: u8, patience: Duration) -> Result<(), ClientError> {
    let key = Key::new(format!("shoal:probe:{number}")).expect("it is short");
    let options = CallOptions { consistency: Some(Consistency::Quorum), timeout: Some(patience), tag: None };
    match site.client().await?.get(key, &options).await {
        // Calls to silent nodes fill their queues.
        Err(error @ ClientError::Overloaded(_)) => Err(error),
        Err(error) if is_outage(&error) => Err(error),
        _ => Ok(()),
    }
}
