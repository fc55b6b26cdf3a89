//! Encodes and frees an output of many items in slices, so that the other tasks of its core run in between.

use super::answer::{Answer, write_head};
use crate::resp::wire::{
    self,
    writer::{Protocol, Writer},
};
use shoal_node_base::limits;
use shoal_proto::types::Output::{self, Array, Map, Pairs, Set};
use std::mem;

/// Whether `output` has too many items to be encoded at once.
#[inline]
pub(in crate::resp) fn is_long(output: &Output) -> bool {
    fn left_after(output: &Output, left: usize) -> Option<usize> {
        let (Array(items) | Pairs(items) | Set(items) | Map(items)) = output else { return Some(left) };
        items.iter().try_fold(left.checked_sub(items.len())?, |left, item| left_after(item, left))
    }
    left_after(output, limits::RESP_SLICE_ITEMS).is_none()
}

/// The reply with `output`.
pub(in crate::resp) async fn encode(output: Output, protocol: Protocol) -> Answer {
    let (mut slice, mut slices) = (wire::output::Output::default(), Vec::new());
    // The items that are left at each depth, and whether each two of them form an array.
    let mut open = vec![(vec![output].into_iter(), false)];
    while let Some((items, nests)) = open.last_mut() {
        let begins_pair = *nests && items.len().is_multiple_of(2);
        let Some(item) = items.next() else {
            open.pop();
            continue;
        };
        let mut writer = Writer::new(&mut slice, protocol);
        if begins_pair {
            writer.array(2);
        }
        let nests = write_head(&item, &mut writer);
        if let Array(items) | Pairs(items) | Set(items) | Map(items) = item {
            open.push((items.into_iter(), nests));
        }
        if slice.len() >= limits::RESP_TURN_BYTES {
            slices.push(Answer::Encoded(mem::take(&mut slice).into_bytes()));
            tokio::task::yield_now().await;
        }
    }
    slices.push(Answer::Encoded(slice.into_bytes()));
    Answer::Each(slices)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn a_long_output_yields_and_is_encoded_as_a_short_one_is() {
        let pair = |number| [Output::Bulk(vec![b'x'; 100].into()), Output::Double(format!("{number}"))];
        let pairs = Pairs((0..limits::RESP_SLICE_ITEMS).flat_map(pair).collect());
        let large = Output::Bulk(vec![b'y'; limits::RESP_SHARED_BYTES].into());
        assert!(!is_long(&Array(vec![large.clone(), Set(Vec::new())])));
        let output = Map(vec![large, pairs, Output::Nil, Set(Vec::new())]);
        assert!(is_long(&output));
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let written = |answer: Answer| {
                let mut written = wire::output::Output::default();
                answer.write(&mut Writer::new(&mut written, protocol));
                written.to_vec()
            };
            assert!(encode(output.clone(), protocol).now_or_never().is_none());
            assert!(
                written(encode(output.clone(), protocol).await) == written(Answer::Output(output.clone()))
            );
        }
    }
}
