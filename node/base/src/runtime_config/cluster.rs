//! Settings of the whole cluster. They outrank a node's own, which return when the cluster unsets them.

use super::{
    RuntimeConfig, compression,
    table::{ROWS, Row},
};
use shoal_proto::types::{COMPRESSION_OF_NAMESPACE, EditLevels, EditLevelsOf, LevelsOf, NamespaceLevels};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

impl RuntimeConfig {
    /// Checks a setting for the ring record. Returns its own name, and the value as all nodes write it.
    #[doc(hidden)]
    pub fn normalize(&self, name: &str, text: Option<&str>) -> Result<(String, Option<String>), String> {
        if let Some(prefix) = name.strip_prefix(COMPRESSION_OF_NAMESPACE) {
            return Ok((name.into(), compression::normalize(prefix, text)?));
        }
        if let Some(holder) = LevelsOf::of_setting(name) {
            let expected = "expected the levels of reads, writes and deletes, such as QUORUM QUORUM -";
            let levels = text.map(|text| NamespaceLevels::from_text(text).ok_or(expected)).transpose()?;
            let levels = levels.filter(|levels| *levels != NamespaceLevels::default());
            return Ok((holder.setting(), levels.map(NamespaceLevels::to_text)));
        }
        if let Some(holder) = EditLevelsOf::of_setting(name) {
            let expected = "the levels of edits and misses are ONE, QUORUM or -, such as ONE -";
            let levels = text.map(|text| EditLevels::from_text(text).ok_or(expected)).transpose()?;
            let levels = levels.filter(|levels| *levels != EditLevels::default());
            return Ok((holder.setting(), levels.map(EditLevels::to_text)));
        }
        let row = row_named(name)?;
        let value = text
            .map(|text| self.parse(row, text.trim()))
            .transpose()
            .map_err(|why| format!("{}: {why}", row.name))?;
        Ok((row.name.into(), value.map(|value| row.notation.show(value))))
    }

    /// Applies the settings of a ring record. A value that does not fit this node leaves its own in force.
    #[doc(hidden)]
    pub fn follow_cluster(&self, settings: &BTreeMap<String, String>) {
        self.follow_namespaces(settings);
        let levels = settings.iter().filter(|(name, _)| sets_levels(name));
        *self.levels.lock() = levels.map(|(name, text)| (name.clone(), text.clone())).collect();
        let mut overridden = self.overridden.lock();
        for row in ROWS {
            let warn = |why: &String| {
                tracing::warn!(setting = row.name, why, "this node cannot apply a setting of the cluster")
            };
            let shared = settings.get(row.name).and_then(|text| self.parse(row, text).inspect_err(warn).ok());
            let field = (row.field)(self);
            let own = overridden.remove(row.name).unwrap_or_else(|| field.load(Relaxed));
            overridden.extend(shared.map(|_| (row.name, own)));
            let value = shared.unwrap_or(own);
            if field.swap(value, Relaxed) != value {
                tracing::info!(
                    setting = row.name,
                    value = self.show(row),
                    "the cluster has changed a setting"
                );
                self.changes.send_replace(());
            }
        }
    }

    /// All run-time settings or one, by name: the value, and whether it is the cluster's.
    #[doc(hidden)]
    pub fn sources(&self, name: Option<&str>) -> Result<BTreeMap<String, (String, bool)>, String> {
        let rows = match name {
            Some(name) if name.starts_with(COMPRESSION_OF_NAMESPACE) || sets_levels(name) => &[],
            Some(name) => std::slice::from_ref(row_named(name)?),
            None => ROWS,
        };
        let named = self.namespace_settings().into_iter().chain(self.levels.lock().clone());
        let named = named.filter(|(it, _)| name.is_none_or(|name| name == it));
        let overridden = self.overridden.lock();
        let rows =
            rows.iter().map(|row| (row.name.into(), (self.show(row), overridden.contains_key(row.name))));
        Ok(rows.chain(named.map(|(name, value)| (name, (value, true)))).collect())
    }
}

fn sets_levels(name: &str) -> bool {
    LevelsOf::of_setting(name).is_some() || EditLevelsOf::of_setting(name).is_some()
}

/// Takes a name as files, flags and Redis spell it.
fn row_named(name: &str) -> Result<&'static Row, String> {
    ROWS.iter().find(|row| row.is_called(name) || row.is_called(&name.replace('-', "_"))).ok_or_else(|| {
        let known = Vec::from_iter(ROWS.iter().map(|row| row.name)).join(", ");
        format!("'{name:.64}' is no setting that changes while nodes run; these are: {known}")
    })
}
