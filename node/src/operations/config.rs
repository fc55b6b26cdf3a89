//! Changes the settings, users, quotas and libraries of the whole cluster.

use super::{
    agreement::{Agreement, patience},
    namespace::within_reach,
};
use crate::{
    auth::{Rule, User},
    limits,
    request::{CoordinatorError, RequestOptions},
    runtime_config::{MemorySettings, RuntimeConfig},
};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{
    COMPRESSION_OF_NAMESPACE, ClusterConfig, LevelsOf, MAX_NAMESPACES, MAX_PREFIX_BYTES, NamespaceLevels,
    Quota, RingRecord,
};
use std::{mem, sync::Arc};
use tokio::{sync::oneshot, time::Instant};

/// Begins the name of a library among the settings of the ring record.
pub(crate) const LIBRARY: &str = "library.";

/// One change. To apply it a second time changes nothing more.
#[derive(Debug, Clone)]
pub(crate) enum ConfigChange {
    /// A setting as [`RuntimeConfig::normalize`] returns it.
    Setting(String, Option<String>),
    /// Applies rules to a user. `implicit` is the user that exists without an entry in the record, if one does.
    SetUser {
        name: String,
        implicit: Option<User>,
        rules: Vec<Rule>,
    },
    DeleteUsers(Vec<String>),
    Quota(Bytes, Quota),
    /// Stores or deletes a library of functions.
    Library(String, Option<String>),
    FlushLibraries,
}

/// Changes the [`ClusterConfig`] in the ring record.
#[derive(Clone)]
pub(crate) struct ConfigEditor {
    pub(super) agreement: Agreement,
    pub(crate) live: Arc<RuntimeConfig>,
    pub(super) queue: Arc<Queue>,
}

type Agreed = Result<Arc<RingRecord>, CoordinatorError>;

/// The changes that wait for this node's next election, one for each request at most. An election for each would take seconds.
#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<Vec<(ConfigChange, oneshot::Sender<Agreed>)>>,
    turn: tokio::sync::Mutex<()>,
}

impl ConfigEditor {
    /// Returns once every living member applies the change: the record, and how many have adopted it.
    pub(crate) async fn change(
        &self,
        change: &ConfigChange,
        options: &RequestOptions,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        let (agreement, deadline) = (&self.agreement, Instant::now() + patience(options));
        let view = agreement.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        if let Some(next) = change.successor(record)?
            && matches!(change, ConfigChange::Setting(name, _) if MemorySettings::include(name))
        {
            self.check_room(record, &next, options).await?;
        }
        let known = record;
        let record = self.agree(change, deadline).await?;
        // Another change may have taken the last room meanwhile.
        change.successor(&record)?;
        let adopted = agreement.adopted_since(known, &record, deadline).await?;
        Ok((record, adopted))
    }

    /// Proposes `change` together with all that wait, unless an earlier request has taken it along.
    async fn agree(&self, change: &ConfigChange, deadline: Instant) -> Agreed {
        loop {
            let (done, mut agreed) = oneshot::channel();
            self.queue.waiting.lock().push((change.clone(), done));
            let _turn = self.queue.turn.lock().await;
            if agreed.is_empty() {
                let mut batch = mem::take(&mut *self.queue.waiting.lock());
                batch.retain(|(_, done)| !done.is_closed());
                let all = |record: &RingRecord| {
                    let old = record.settings().config().clone();
                    let new = batch.iter().fold(old, |old, (it, _)| it.checked(record, &old).unwrap_or(old));
                    with_config(record, new)
                };
                let result = self.agreement.edit(all, deadline).await;
                batch.into_iter().for_each(|(_, done)| drop(done.send(result.clone())));
            }
            // There is no result if the request that took it along was cancelled.
            if let Ok(result) = agreed.try_recv() {
                return result;
            }
        }
    }

    /// Fails if the spared keys of a living member would not fit under the settings of `next`.
    async fn check_room(
        &self,
        record: &RingRecord,
        next: &RingRecord,
        options: &RequestOptions,
    ) -> Result<(), CoordinatorError> {
        for (node, room) in self.agreement.replicas.rooms([], patience(options) / 4).await {
            let Some(room) = room else { continue };
            let [now, then] =
                [record, next].map(|record| room.own.under(&record.settings().config().settings));
            let refused = |why| CoordinatorError::Invalid(format!("nothing was changed: {node} {why}"));
            now.check(then, &room.footprint).map_err(refused)?;
        }
        Ok(())
    }
}

impl ConfigChange {
    /// `None` if `record` has the change already.
    fn successor(&self, record: &RingRecord) -> Result<Option<RingRecord>, CoordinatorError> {
        Ok(with_config(record, self.checked(record, record.settings().config())?))
    }

    /// `old` with this change, if that is valid.
    fn checked(&self, record: &RingRecord, old: &ClusterConfig) -> Result<ClusterConfig, CoordinatorError> {
        let mut config = old.clone();
        self.apply(&mut config);
        check_bounds(&config).map_err(CoordinatorError::Invalid)?;
        if matches!(self, Self::Setting(_, Some(_))) {
            let before = Vec::from_iter(default_levels(old));
            let mut new = default_levels(&config).filter(|levels| !before.contains(levels));
            new.try_for_each(|levels| within_reach(record.table().replicas(), levels))?;
        }
        Ok(config)
    }

    fn apply(&self, ClusterConfig { settings, users, quotas, .. }: &mut ClusterConfig) {
        match self {
            Self::Setting(name, Some(value)) => drop(settings.insert(name.clone(), value.clone())),
            Self::Setting(name, None) => drop(settings.remove(name)),
            Self::SetUser { name, implicit, rules } => {
                let before =
                    users.remove(name).map(|rules| User::from_rules(&rules)).or_else(|| implicit.clone());
                let user = before.unwrap_or_default().with(rules);
                if Some(&user) != implicit.as_ref() {
                    users.insert(name.clone(), user.rules());
                }
            }
            Self::Library(name, Some(stored)) => {
                drop(settings.insert([LIBRARY, name].concat(), stored.clone()))
            }
            Self::Library(name, None) => drop(settings.remove(&[LIBRARY, name].concat())),
            Self::FlushLibraries => settings.retain(|name, _| !name.starts_with(LIBRARY)),
            Self::DeleteUsers(names) => {
                for name in names.iter().filter(|name| users.remove(*name).is_some()) {
                    settings.remove(&LevelsOf::User(name.clone()).setting());
                }
            }
            Self::Quota(prefix, quota) => {
                quotas.insert(prefix.clone(), *quota);
                quotas.retain(|_, quota| *quota != Quota::default());
            }
        }
    }
}

/// `None` if `record` has it already.
fn with_config(record: &RingRecord, config: ClusterConfig) -> Option<RingRecord> {
    let settings = record.settings();
    (config != *settings.config()).then(|| record.with_settings(settings.clone().with_config(config)))
}

/// The levels that the cluster sets for all requests that name none, and for those of users and databases.
pub(super) fn default_levels(config: &ClusterConfig) -> impl Iterator<Item = NamespaceLevels> {
    let level = |name: &str| config.settings.get(name)?.parse().ok();
    let all =
        NamespaceLevels { read: level("read_consistency"), write: level("write_consistency"), delete: None };
    LevelsOf::all(config).map(|(_, levels)| levels).chain([all])
}

fn check_bounds(ClusterConfig { settings, users, quotas, .. }: &ClusterConfig) -> Result<(), String> {
    let largest = quotas.values().flat_map(|quota| quota.limits()).max();
    let with_levels = || settings.keys().filter(|name| LevelsOf::of_setting(name).is_some());
    if with_levels().count() > limits::LEVEL_HOLDERS
        || with_levels().any(|name| name.len() > MAX_PREFIX_BYTES)
    {
        Err(format!(
            "at most {} users and databases have levels, and a setting's name takes at most {MAX_PREFIX_BYTES} bytes",
            limits::LEVEL_HOLDERS
        ))
    } else if users.iter().map(|(name, rules)| name.len() + rules.len()).sum::<usize>() > limits::ACL_BYTES {
        Err(format!("the names and rules of all users take at most {} bytes", limits::ACL_BYTES))
    } else if settings.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
        > limits::LIBRARY_BYTES
    {
        Err(format!("all libraries take at most {} bytes", limits::LIBRARY_BYTES))
    } else if settings.keys().filter(|name| name.starts_with(COMPRESSION_OF_NAMESPACE)).count()
        > MAX_NAMESPACES
    {
        Err(format!("at most {MAX_NAMESPACES} namespaces have a compression of their own"))
    } else if quotas.len() > limits::QUOTAS {
        Err(format!("a cluster has at most {} quotas", limits::QUOTAS))
    } else if quotas.keys().any(|prefix| prefix.len() > MAX_PREFIX_BYTES) {
        Err(format!("the prefix of a quota takes at most {MAX_PREFIX_BYTES} bytes"))
    } else if largest > Some(limits::QUOTA_LIMIT) {
        Err(format!("the limits of a quota are at most {}", limits::QUOTA_LIMIT))
    } else {
        Ok(())
    }
}
