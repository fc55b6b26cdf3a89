//! Lists of steps, which all faults and scripts are put together from.

use super::Step;

/// Cuts the links from each of some nodes to each of the others.
pub(crate) fn cuts(from: &[usize], to: &[usize]) -> Vec<Step> {
    from.iter().flat_map(|from| to.iter().map(|to| Step::Cut { from: *from, to: *to })).collect()
}

/// Cuts `side` off from those of `nodes` that are not on it, both ways.
pub(crate) fn apart(side: &[usize], nodes: &[usize]) -> Vec<Step> {
    let others = Vec::from_iter(nodes.iter().copied().filter(|node| !side.contains(node)));
    [cuts(side, &others), cuts(&others, side)].concat()
}

pub(crate) fn undone(steps: &[Step]) -> Vec<Step> {
    steps.iter().filter_map(|step| step.undoing()).collect()
}

/// Takes `steps`, and undoes them after those that come `meanwhile`.
pub(crate) fn lasting(steps: &[Step], meanwhile: impl IntoIterator<Item = Step>) -> Vec<Step> {
    steps.iter().copied().chain(meanwhile).chain(undone(steps)).collect()
}
