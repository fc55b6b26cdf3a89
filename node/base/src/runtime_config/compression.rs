//! The codecs of namespaces. Each is a setting of the cluster, named `compression.` and the prefix.

use super::RuntimeConfig;
use bytes::Bytes;
use shoal_proto::types::{COMPRESSION_OF_NAMESPACE, MAX_PREFIX_BYTES};
use shoal_store::{Codec, Compression};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

impl RuntimeConfig {
    /// Which keys get which codec.
    #[doc(hidden)]
    pub fn compression(&self) -> Compression {
        let namespaces = self.namespace_codecs.lock();
        let each = namespaces.iter().map(|(prefix, codec)| (Bytes::from(prefix.clone()), *codec));
        Compression {
            default: Codec::ALL[self.values.compression.load(Relaxed) as usize],
            namespaces: each.collect(),
        }
    }

    /// Takes the codecs of namespaces from the settings of a ring record. It leaves out those of a later release.
    pub(super) fn follow_namespaces(&self, settings: &BTreeMap<String, String>) {
        let codec = |(name, text): (&String, &String)| {
            Some((name.strip_prefix(COMPRESSION_OF_NAMESPACE)?.to_owned(), text.parse().ok()?))
        };
        let codecs: BTreeMap<_, _> = settings.iter().filter_map(codec).collect();
        if std::mem::replace(&mut *self.namespace_codecs.lock(), codecs.clone()) != codecs {
            self.changes.send_replace(());
        }
    }

    /// The names and values of these settings.
    pub(super) fn namespace_settings(&self) -> Vec<(String, String)> {
        let namespaces = self.namespace_codecs.lock();
        let each = namespaces
            .iter()
            .map(|(prefix, codec)| ([COMPRESSION_OF_NAMESPACE, prefix].concat(), codec.name().into()));
        each.collect()
    }
}

/// Checks the codec of a namespace, and returns it as all nodes write it.
pub(super) fn normalize(prefix: &str, text: Option<&str>) -> Result<Option<String>, String> {
    if prefix.len() > MAX_PREFIX_BYTES {
        return Err(format!("the prefix of a namespace takes at most {MAX_PREFIX_BYTES} bytes"));
    }
    let codec = text.map(|text| text.trim().parse::<Codec>()).transpose();
    Ok(codec.map_err(|why| format!("compression: {why}"))?.map(|codec| codec.name().into()))
}
