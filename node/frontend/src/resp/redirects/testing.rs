//! Maps for tests.

use super::map::{First, Map, SLOTS};
use shoal_proto::types::NodeId;

/// Of so many nodes that share the slots evenly.
pub(super) fn map(nodes: usize) -> Map {
    let place = |slot| slot * nodes / SLOTS;
    let first = |number| First {
        node: NodeId::new(&format!("n{number}")).unwrap(),
        address: format!("host:{number}"),
        slots: (0..SLOTS).filter(|slot| place(*slot) == number).count(),
        is_ready: true,
        generation: 1,
    };
    Map {
        nodes: (0..nodes).map(first).collect(),
        places: (0..SLOTS).map(|slot| place(slot) as u16).collect(),
        is_of_minority: false,
        has_left: false,
    }
}

/// What is left of three nodes when the second has taken over from the third.
pub(super) fn without_third() -> Map {
    let mut map = map(3);
    map.nodes[1].slots += map.nodes.pop().unwrap().slots;
    map.places.iter_mut().for_each(|place| *place = 1.min(*place));
    map
}
