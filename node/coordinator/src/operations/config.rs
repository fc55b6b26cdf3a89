//! Changes the settings, users, quotas and libraries of the whole cluster.

use super::{
    agreement::{Agreement, patience},
    namespace::within_reach,
};
use crate::request::{CoordinatorError, RequestOptions};
use bytes::Bytes;
use shoal_node_base::{
    auth::{Credentials, Rule, User, has_administrator},
    limits,
    runtime_config::{MemorySettings, RuntimeConfig},
};
use shoal_proto::types::{
    COMPRESSION_OF_NAMESPACE, ClusterConfig, EditLevelsOf, LevelsOf, MAX_NAMESPACES, MAX_PREFIX_BYTES,
    NamespaceLevels, Quota, RingRecord, Settings,
};
use std::sync::Arc;
use tokio::time::Instant;

/// Begins the name of a library among the settings of the ring record.
pub const LIBRARY: &str = "library.";

/// One change. To apply it a second time changes nothing more.
#[derive(Debug, Clone)]
pub enum ConfigChange {
    /// A setting as [`RuntimeConfig::normalize`] returns it.
    Setting(String, Option<String>),
    /// Applies rules to a user. `implicit` is the user that exists without an entry in the record, if one does.
    SetUser {
        name: String,
        implicit: Option<User>,
        rules: Vec<Rule>,
        files: Arc<Credentials>,
    },
    DeleteUsers {
        names: Vec<String>,
        files: Arc<Credentials>,
    },
    Quota(Bytes, Quota),
    /// Stores or deletes a library of functions.
    Library(String, Option<String>),
    FlushLibraries,
}

/// Changes the [`ClusterConfig`] in the ring record.
#[derive(Clone)]
pub struct ConfigEditor {
    pub(super) agreement: Agreement,
    pub live: Arc<RuntimeConfig>,
}

impl ConfigEditor {
    /// Returns once every living member applies the change: the record, and how many have adopted it.
    pub async fn change(
        &self,
        change: &ConfigChange,
        options: &RequestOptions,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        let (deadline, view) = (Instant::now() + patience(options), self.agreement.cluster.view());
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let is_of_memory = matches!(change, ConfigChange::Setting(name, _) if MemorySettings::include(name));
        let (change, replicas) = (change.clone(), record.table().replicas());
        let changed = move |settings: &Settings| change.checked(settings, replicas);
        if is_of_memory {
            self.check_room(record.settings(), &changed(record.settings())?, options).await?;
        }
        self.agreement.share_election(record, changed, deadline).await
    }

    /// Fails if the spared keys of a living member would not fit under the `next` settings.
    async fn check_room(
        &self,
        settings: &Settings,
        next: &Settings,
        options: &RequestOptions,
    ) -> Result<(), CoordinatorError> {
        if settings == next {
            return Ok(());
        }
        for (node, room) in self.agreement.replicas.rooms([], patience(options) / 4).await {
            let [now, then] = [settings, next].map(|it| room.own.under(&it.config().settings));
            let refused = |why| CoordinatorError::Invalid(format!("nothing was changed: {node} {why}"));
            now.check(then, &room.footprint).map_err(refused)?;
        }
        Ok(())
    }
}

impl ConfigChange {
    /// `settings` with this change, if that is valid where keys have so many `replicas`.
    fn checked(&self, settings: &Settings, replicas: usize) -> Result<Settings, CoordinatorError> {
        let (old, mut config) = (settings.config(), settings.config().clone());
        self.apply(&mut config);
        check_bounds(&config).map_err(CoordinatorError::Invalid)?;
        if let Self::SetUser { files, .. } | Self::DeleteUsers { files, .. } = self
            && has_administrator(files, &old.users)
            && !has_administrator(files, &config.users)
        {
            let why =
                "nobody could change the users any more: first define another user who may run ACL SETUSER";
            return Err(CoordinatorError::Invalid(why.into()));
        }
        if matches!(self, Self::Setting(_, Some(_))) {
            let before = Vec::from_iter(default_levels(old));
            let mut new = default_levels(&config).filter(|levels| !before.contains(levels));
            new.try_for_each(|levels| within_reach(replicas, levels))?;
        }
        Ok(settings.clone().with_config(config))
    }

    fn apply(&self, ClusterConfig { settings, users, quotas, .. }: &mut ClusterConfig) {
        match self {
            Self::Setting(name, Some(value)) => drop(settings.insert(name.clone(), value.clone())),
            Self::Setting(name, None) => drop(settings.remove(name)),
            Self::SetUser { name, implicit, rules, .. } => {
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
            Self::DeleteUsers { names, .. } => {
                for name in names.iter().filter(|name| users.remove(*name).is_some()) {
                    settings.remove(&LevelsOf::User(name.clone()).setting());
                    settings.remove(&EditLevelsOf::User(name.clone()).setting());
                }
            }
            Self::Quota(prefix, quota) => {
                quotas.insert(prefix.clone(), *quota);
                quotas.retain(|_, quota| *quota != Quota::default());
            }
        }
    }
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
    let with_edit_levels = || settings.keys().filter(|name| EditLevelsOf::of_setting(name).is_some());
    let (holders, name_bytes) = (limits::LEVEL_HOLDERS + MAX_NAMESPACES, 2 * MAX_PREFIX_BYTES);
    if with_edit_levels().count() > holders || with_edit_levels().any(|name| name.len() > name_bytes) {
        Err(format!(
            "at most {holders} settings have levels of edits, and each name takes at most {name_bytes} bytes"
        ))
    } else if with_levels().count() > limits::LEVEL_HOLDERS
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
