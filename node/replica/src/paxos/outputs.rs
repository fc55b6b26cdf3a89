//! Pure: the large outputs of receipts. A pop whose leader dies has no other copy of its element.

use shoal_node_base::limits;
use shoal_proto::types::{Output, Receipt, Tag, UnixMillis, WriterId};
use std::{collections::BTreeMap, sync::Arc};

/// Receipts with large outputs, by their leader.
///
/// The leader that takes most room loses its oldest. So the last outputs of a silent leader outlast the traffic of the others.
#[derive(Debug, Default)]
pub(super) struct LargeOutputs {
    leaders: BTreeMap<WriterId, Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    /// By ballot and operation.
    receipts: BTreeMap<(Tag, u128), Arc<Receipt>>,
    bytes: usize,
}

/// The room for receipts of earlier rounds in one message.
#[derive(Debug)]
pub struct ReceiptRoom {
    receipts: usize,
    large_outputs: usize,
}

impl LargeOutputs {
    /// Keeps the output of `receipt`, and returns the rest.
    pub(super) fn keep(&mut self, ballot: Tag, receipt: &Arc<Receipt>) -> Arc<Receipt> {
        let kept = self.leaders.entry(ballot.writer()).or_default();
        if kept.receipts.insert((ballot, receipt.operation), receipt.clone()).is_none() {
            kept.bytes += weight(receipt);
        }
        while self.bytes() > limits::LARGE_OUTPUTS_BYTES
            && let Some(largest) = self.leaders.values_mut().max_by_key(|kept| kept.bytes)
        {
            largest.drop_oldest();
        }
        bare(receipt)
    }

    /// The whole receipt of an operation, if it is still kept.
    pub(super) fn get(&self, ballot: Tag, operation: u128) -> Option<Arc<Receipt>> {
        self.leaders.get(&ballot.writer())?.receipts.get(&(ballot, operation)).cloned()
    }

    /// Drops the outputs that no coordinator waits for any more.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        let is_old = |ballot: Tag| now.saturating_since(ballot.millis()) > limits::LARGE_OUTPUT_LIFE;
        self.leaders.retain(|_, kept| {
            while kept.receipts.first_key_value().is_some_and(|((ballot, _), _)| is_old(*ballot)) {
                kept.drop_oldest();
            }
            !kept.receipts.is_empty()
        });
    }

    fn bytes(&self) -> usize {
        self.leaders.values().map(|kept| kept.bytes).sum()
    }
}

impl Kept {
    fn drop_oldest(&mut self) {
        self.bytes -= self.receipts.pop_first().map_or(0, |(_, receipt)| weight(&receipt));
    }
}

impl Default for ReceiptRoom {
    fn default() -> Self {
        Self { receipts: limits::SENT_RECEIPT_BYTES, large_outputs: limits::ATOMIC_BYTES }
    }
}

impl ReceiptRoom {
    /// `receipt` as the message carries it; `None` if it has no room. It keeps its `output` if that is given and fits.
    pub fn take(&mut self, receipt: &Arc<Receipt>, output: Option<&Output>) -> Option<Arc<Receipt>> {
        if output.is_some_and(|output| !is_large_output(output)) {
            self.receipts = self.receipts.checked_sub(receipt.bytes())?;
            return Some(receipt.clone());
        }
        let bare = bare(receipt);
        self.receipts = self.receipts.checked_sub(bare.bytes())?;
        let Some(left) = output.and_then(|output| self.large_outputs.checked_sub(output.bytes())) else {
            return Some(bare);
        };
        self.large_outputs = left;
        Some(receipt.clone())
    }
}

/// Whether an output is kept and sent apart from the small ones.
pub fn is_large_output(output: &Output) -> bool {
    output.bytes() > limits::SMALL_OUTPUT_BYTES
}

pub(super) fn bare(receipt: &Receipt) -> Arc<Receipt> {
    let Receipt { operation, fingerprint, ref keys, .. } = *receipt;
    Arc::new(Receipt { operation, fingerprint, keys: keys.clone(), output: None })
}

/// About the memory of a receipt. [`Receipt::bytes`] doubles the output, which fits only small ones.
fn weight(receipt: &Receipt) -> usize {
    fn of(output: &Output) -> usize {
        size_of::<Output>()
            + match output {
                Output::Array(items) | Output::Set(items) | Output::Map(items) | Output::Pairs(items) => {
                    items.iter().map(of).sum()
                }
                other => other.bytes(),
            }
    }
    2 * size_of::<Receipt>() + receipt.output.as_ref().map_or(0, of)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn ballot(millis: u64, leader: u16) -> Tag {
        Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), WriterId::member(leader).unwrap()).unwrap()
    }

    fn receipt(output: &Bytes) -> Arc<Receipt> {
        let output = Some(Output::Bulk(output.clone()));
        Arc::new(Receipt { operation: 1, fingerprint: 0, keys: [7][..].into(), output })
    }

    #[test]
    fn the_last_outputs_of_a_silent_leader_outlast_the_traffic_of_others_until_they_expire() {
        let (mut outputs, large) = (LargeOutputs::default(), receipt(&vec![0; 1 << 20].into()));
        let bare = outputs.keep(ballot(1, 1), &large);
        assert_eq!(bare.output, None);
        for round in 2..1_000 {
            outputs.keep(ballot(round, 2), &large);
            assert!(outputs.bytes() <= limits::LARGE_OUTPUTS_BYTES);
        }
        let is_kept = |outputs: &LargeOutputs| {
            [ballot(1, 1), ballot(2, 2), ballot(999, 2)].map(|it| outputs.get(it, bare.operation).is_some())
        };
        assert_eq!(is_kept(&outputs), [true, false, true]);
        outputs.expire(UnixMillis(500 + limits::LARGE_OUTPUT_LIFE.as_millis() as u64));
        assert_eq!(is_kept(&outputs), [false, false, true]);
    }

    #[test]
    fn a_message_has_room_for_the_largest_output_and_for_further_receipts_without_theirs() {
        let (mut room, small) = (ReceiptRoom::default(), receipt(&"small".into()));
        let largest = receipt(&vec![0; limits::ATOMIC_BYTES - Output::Nil.bytes()].into());
        let taken = [&largest, &largest, &small].map(|it| room.take(it, it.output.as_ref()).unwrap());
        assert_eq!(taken.map(|receipt| receipt.output.is_some()), [true, false, true]);
    }
}
