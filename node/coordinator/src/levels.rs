//! Which level a request is served at. `docs/use/CONSISTENCY.md` states the precedence.

use crate::{Coordinator, RequestOptions};
use shoal_commands::program::Call;
use shoal_membership::ClusterView;
use shoal_node_base::{metrics::Operation, mutant};
use shoal_proto::types::{Consistency, EditLevels, Key, NamespaceLevels, Program, UnixMillis, Vnode};

impl Coordinator {
    /// The level that is chosen for a request on `key`: by itself, or else by the key's namespace or database.
    #[must_use]
    pub fn chosen_level(
        &self,
        operation: Operation,
        key: &Key,
        options: &RequestOptions,
    ) -> Option<Consistency> {
        options.consistency.or_else(|| of_key(&self.cluster.view(), operation, key.as_bytes()))
    }

    /// The level a request of this kind is served at: the one that is chosen for it, or its default.
    #[must_use]
    pub fn level(&self, operation: Operation, key: &Key, options: &RequestOptions) -> Consistency {
        options.consistency.unwrap_or_else(|| self.level_by(&self.cluster.view(), operation, key.as_bytes()))
    }

    /// The level at which reads of the key are served that name none.
    #[must_use]
    pub fn read_level(&self, key: &[u8]) -> Consistency {
        self.level_by(&self.cluster.glance(), Operation::Get, key)
    }

    /// The level by `view` of a request that names none.
    #[inline]
    pub(crate) fn level_by(&self, view: &ClusterView, operation: Operation, key: &[u8]) -> Consistency {
        of_key(view, operation, key).unwrap_or_else(|| match operation {
            Operation::Get => self.config.live.read_consistency(),
            Operation::Set | Operation::Expire => self.config.live.write_consistency(),
            Operation::Delete | Operation::Atomic => Consistency::Quorum,
        })
    }

    /// Whether `program` needs no quorum.
    #[doc(hidden)]
    #[inline]
    pub fn is_at_one(&self, program: &Program, options: &RequestOptions) -> bool {
        self.are_at_one(program.keys.iter().map(|it| (Operation::Atomic, it.key.as_bytes())), options)
    }

    /// Whether one atomic operation that stands for all these `operations` needs no quorum. Each of them has to be at ONE, and so do
    /// the edits of its key.
    #[doc(hidden)]
    #[inline]
    pub fn are_at_one<'k>(
        &self,
        operations: impl IntoIterator<Item = (Operation, &'k [u8])>,
        options: &RequestOptions,
    ) -> bool {
        let (view, mut operations) = (self.cluster.glance(), operations.into_iter().peekable());
        let level =
            |operation, key| options.consistency.unwrap_or_else(|| self.level_by(&view, operation, key));
        operations.peek().is_some()
            && operations.all(|(operation, key)| {
                edits_at_one(&view, key, options)
                    && (operation == Operation::Atomic || level(operation, key) == Consistency::One)
            })
    }

    /// Whether an edit of `key` needs no quorum.
    #[doc(hidden)]
    #[inline]
    pub fn edits_at_one(&self, key: &[u8], options: &RequestOptions) -> bool {
        edits_at_one(&self.cluster.glance(), key, options)
    }

    /// Whether a read of `key` at ONE believes this node's own miss.
    #[inline]
    pub(crate) fn believes_own_miss(
        &self,
        (view, vnode): (&ClusterView, Vnode),
        key: &[u8],
        options: &RequestOptions,
        now: UnixMillis,
    ) -> bool {
        match of_edits(view, key, options).miss {
            Some(level) => {
                let local = &self.replicas.local;
                level == Consistency::One
                    && !local.defers_to_home(view, vnode, view.my_index())
                    && !local.vnodes.declined.contains(vnode)
                    && !local.has_own_doubts(vnode)
            }
            None => self.replicas.local.is_sure_of_misses(view, vnode, now),
        }
    }

    /// Whether fewer owners than a quorum acknowledge a write of `key` with these options.
    #[inline]
    pub(crate) fn writes_to_minority(
        &self,
        view: &ClusterView,
        key: &[u8],
        options: &RequestOptions,
    ) -> bool {
        let replicas = view.record().map_or(0, |record| record.table().replicas());
        !options.consistency.unwrap_or_else(|| self.level_by(view, Operation::Set, key)).is_quorum(replicas)
    }

    /// The level that a request of a user with these default `levels` has to name, where the keys' own are weaker or not set.
    /// One request has one level, so it is the strongest that any of its `operations` needs.
    #[doc(hidden)]
    pub fn level_of_user<'k>(
        &self,
        levels: NamespaceLevels,
        operations: impl Iterator<Item = (Operation, &'k [u8])>,
    ) -> Option<Consistency> {
        let view = self.cluster.glance();
        let replicas = view.record()?.table().replicas();
        let (mut strongest, mut is_raised) = (None, false);
        for (operation, key) in operations {
            // An atomic operation takes a quorum anyway, and ALL by the level of writes.
            let operation = if operation == Operation::Atomic { Operation::Set } else { operation };
            let rank = |level| strength(level, replicas);
            let (users, keys) =
                (of_operation(&levels, operation).map(rank), of_key(&view, operation, key).map(rank));
            (strongest, is_raised) = (strongest.max(users).max(keys), is_raised || users > keys);
        }
        strongest.filter(|_| is_raised).map(|(.., level)| level)
    }
}

/// The stronger of the levels of edits and misses that `key` and the user of a request have.
#[inline]
pub(crate) fn of_edits(view: &ClusterView, key: &[u8], options: &RequestOptions) -> EditLevels {
    view.record()
        .map(|it| it.settings().edit_levels_of(key))
        .unwrap_or_default()
        .strongest(options.edit_levels())
}

/// Whether the leader of `key` edits it alone. Its copy is then the newest, and it has to see each write before the next edit.
#[inline]
pub(crate) fn is_led(view: &ClusterView, key: &[u8], options: &RequestOptions) -> bool {
    view.has_edits_at_one() && of_edits(view, key, options).edit == Some(Consistency::One)
}

/// Whether an edit of `key` needs no quorum. A request can name a stronger level than the default one, but no weaker.
#[inline]
pub(crate) fn edits_at_one(view: &ClusterView, key: &[u8], options: &RequestOptions) -> bool {
    is_led(view, key, options) && matches!(options.consistency, None | Some(Consistency::One))
}

/// Whether the keys that `call` has found by itself are edited at ONE, like its declared ones. Its leader does not know the user.
/// But if a declared key has no level, ONE is the user's.
#[inline]
pub(crate) fn finds_only_keys_at_one(view: &ClusterView, call: &Call) -> bool {
    let unnamed = RequestOptions::default();
    let options = || match of_edits(view, call.keys[0].key.as_bytes(), &unnamed).edit {
        None => unnamed.editing_at_one(true),
        Some(_) => unnamed,
    };
    call.found_keys().all(|key| edits_at_one(view, key.as_bytes(), &options()))
        || mutant::active("level_of_declared_keys")
}

/// Whether any user edits `key` at ONE.
#[inline]
pub(crate) fn is_led_for_anyone(view: &ClusterView, key: &[u8]) -> bool {
    view.record().is_some_and(|it| it.settings().may_edit_at_one(key))
        && !mutant::active("overlook_other_users")
}

/// The level that the namespace or else the database of `key` sets.
#[inline]
pub(crate) fn of_key(view: &ClusterView, operation: Operation, key: &[u8]) -> Option<Consistency> {
    view.record()?.settings().level_of(key, |levels| of_operation(levels, operation))
}

#[inline]
fn of_operation(levels: &NamespaceLevels, operation: Operation) -> Option<Consistency> {
    match operation {
        Operation::Get => levels.read,
        Operation::Set | Operation::Expire => levels.write,
        Operation::Delete => levels.delete,
        Operation::Atomic => None,
    }
}

/// Orders levels. LINEARIZABLE holds only if all requests on a key use it, so it outranks all others.
fn strength(level: Consistency, replicas: usize) -> (bool, bool, usize, Consistency) {
    (level.is_linearizable(), level == Consistency::EachQuorum, level.required(replicas), level)
}
