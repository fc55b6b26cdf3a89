use super::{Entries, Loc, Policy, Uses, sketch::Sketch};

/// Lists by how often their values were used: 0 to 1 time, 2 to 3, 4 to 7, 8 to 15.
const CLASSES: usize = 4;
/// Values whose list is checked again for each eviction.
const REVIEWED: usize = 4;
/// Uses per key after which counts are halved.
const AGEING: u64 = 12;

/// Evicts the least frequently used value, and among such the least recently used. Counts age.
pub(super) struct Lfu {
    sketch: Sketch,
}

impl Default for Lfu {
    fn default() -> Self {
        Self { sketch: Sketch::new(AGEING) }
    }
}

fn class(uses: u32) -> usize {
    uses.max(1).ilog2() as usize
}

impl Policy for Lfu {
    fn list_of_new(&mut self, hash: u64, user: bool) -> usize {
        if user {
            self.sketch.count(hash);
        }
        class(self.sketch.uses(hash))
    }

    fn used(&mut self, entries: &mut Entries, at: Loc, hash: u64, times: u32, _seen: &mut Uses) {
        (0..times).for_each(|_| self.sketch.count(hash));
        entries.refresh(at, class(self.sketch.uses(hash)));
    }

    fn settle(&mut self, entries: &mut Entries, _capacity: u64) {
        self.sketch.make_room(entries.in_memory().count, 0);
    }

    fn victim(&mut self, entries: &mut Entries, _capacity: u64, _excess: u64) -> Option<(Loc, u64)> {
        // Counts have aged since a value joined its list: those at its end, longest unused, may belong to a lower one.
        for list in (1..CLASSES).rev() {
            for _ in 0..REVIEWED {
                let Some(last) = entries.least_recent(list) else { break };
                let now = class(self.sketch.uses(entries.hash(last)));
                if now >= list {
                    break;
                }
                entries.move_first(last, now);
            }
        }
        let last = (0..CLASSES).find_map(|list| entries.least_recent(list))?;
        Some((last, entries.hash(last)))
    }

    fn uses(&self, hash: u64) -> Option<u32> {
        Some(self.sketch.uses(hash))
    }

    fn sketch(&mut self) -> Option<&mut Sketch> {
        Some(&mut self.sketch)
    }

    fn bytes(&self) -> u64 {
        self.sketch.bytes()
    }
}
