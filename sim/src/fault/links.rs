//! Links between nodes, each one way.

use super::step::Step;

pub(super) type Link = (usize, usize);

pub(crate) fn links(from: &[usize], to: &[usize]) -> Vec<Link> {
    from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))).collect()
}

pub(super) fn both_ways(links: &[Link]) -> Vec<Link> {
    links.iter().flat_map(|(from, to)| [(*from, *to), (*to, *from)]).collect()
}

pub(super) fn cut_for(links: &[Link], meanwhile: impl IntoIterator<Item = Step>) -> Vec<Step> {
    cut(links).chain(meanwhile).chain(mend(links)).collect()
}

pub(super) fn cut(links: &[Link]) -> impl Iterator<Item = Step> {
    links.iter().map(|(from, to)| Step::Cut { from: *from, to: *to })
}

pub(super) fn mend(links: &[Link]) -> impl Iterator<Item = Step> {
    links.iter().map(|(from, to)| Step::Mend { from: *from, to: *to })
}
