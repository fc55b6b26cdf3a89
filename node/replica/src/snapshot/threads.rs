//! Spreads the pages of a snapshot over threads, while the calling thread writes or reads the file.

use parking_lot::Mutex;
use shoal_node_base::limits;
use std::{
    sync::mpsc,
    thread::{self, Builder, Scope, ScopedJoinHandle},
};

/// Pages that wait between the file and the threads.
const WAITING: usize = 16;

/// Takes one page.
pub(super) type Sink<'a, T, E> = &'a mut dyn FnMut(T) -> Result<(), E>;

/// Has threads make the pages of each item, which `take` gets on this thread. Those of one item keep their order. `make` has to
/// end once its sink fails.
pub(super) fn gather<I: Send, T: Send, E>(
    items: Vec<I>,
    make: impl Fn(I, Sink<'_, T, ()>) -> Result<(), ()> + Sync,
    mut take: impl FnMut(T) -> Result<(), E>,
) -> Result<(), E> {
    let (items, make) = (Mutex::new(items.into_iter()), &make);
    let work =
        |sink: Sink<'_, T, ()>| std::iter::from_fn(|| items.lock().next()).try_for_each(|it| make(it, sink));
    thread::scope(|scope| {
        let (pages, made) = mpsc::sync_channel(WAITING);
        start(scope, move || work(&mut |page| pages.send(page).map_err(drop)));
        made.into_iter().try_for_each(&mut take)
    })?;
    // Items are left if there is no thread.
    let mut taken = Ok(());
    _ = work(&mut |page| take(page).map_err(|error| taken = Err(error)));
    taken
}

/// Has threads `take` the pages that `make` gives to its sink on this thread.
pub(super) fn scatter<T: Send, E: Send>(
    make: impl FnOnce(Sink<'_, T, E>) -> Result<(), E>,
    take: impl Fn(T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let ((pages, waiting), take) = (mpsc::sync_channel(WAITING), &take);
    let waiting = Mutex::new(waiting);
    thread::scope(|scope| {
        let threads = start(scope, || std::iter::from_fn(|| waiting.lock().recv().ok()).try_for_each(take));
        // This thread helps out instead of waiting, so it needs none of the others.
        let made = make(&mut |page| match pages.try_send(page) {
            Ok(()) => Ok(()),
            Err(mpsc::TrySendError::Full(page) | mpsc::TrySendError::Disconnected(page)) => take(page),
        });
        drop(pages);
        let joined =
            threads.into_iter().map(|it| it.join().unwrap_or_else(|it| std::panic::resume_unwind(it)));
        joined.fold(made, Result::and)
    })?;
    waiting.into_inner().into_iter().try_for_each(take)
}

/// Runs `work` once for each core, as far as the system has threads.
fn start<'scope, R: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> R + Clone + Send + 'scope,
) -> Vec<ScopedJoinHandle<'scope, R>> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let spawn = |_| Builder::new().name("shoal-snapshot".into()).spawn_scoped(scope, work.clone()).ok();
    (0..cores).take(limits::SNAPSHOT_THREADS).map_while(spawn).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_an_item_are_gathered_in_order_until_one_is_refused() {
        let make = |item: usize, sink: Sink<'_, _, ()>| (0..100).try_for_each(|page| sink((item, page)));
        let mut next = [0; 8];
        let in_order = |(item, page): (usize, u32)| {
            next[item] += 1;
            if next[item] == page + 1 { Ok(()) } else { Err(page) }
        };
        assert_eq!(gather((0..8).collect(), make, in_order), Ok(()));
        assert_eq!(next, [100; 8]);
        assert_eq!(gather((0..8).collect(), make, |_| Err("disk full")), Err("disk full"));
    }

    #[test]
    fn every_page_is_taken_once_and_any_error_is_returned() {
        let (make, taken) =
            (|sink: Sink<'_, u32, u32>| (0..1_000).try_for_each(sink), Mutex::new(Vec::new()));
        let note = |page| {
            taken.lock().push(page);
            Ok(())
        };
        assert_eq!(scatter(make, note), Ok(()));
        taken.lock().sort_unstable();
        assert!(taken.into_inner().into_iter().eq(0..1_000));
        assert_eq!(scatter(make, |page| if page == 999 { Err(page) } else { Ok(()) }), Err(999));
        assert_eq!(scatter(make, |_| Err(0)), Err(0));
    }
}
