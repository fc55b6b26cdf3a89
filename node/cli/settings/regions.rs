//! The settings of regions.

use super::{
    Settings,
    rules::Complaint,
    text::FromText,
    units::{HostPort, Name},
};
use shoal_membership::Secrets;
use shoal_node::{
    limits,
    region::{OnGap, RegionConfig},
};
use std::collections::BTreeMap;

/// A slower comparison would hardly get through its lists.
const MIN_RATE: u64 = 64 << 10;

/// Addresses by the name of their region.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RegionList(BTreeMap<String, Vec<HostPort>>);

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Prefixes(Vec<String>);

fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

impl FromText for RegionList {
    fn from_text(text: &str) -> Result<Self, String> {
        let mut regions: BTreeMap<String, Vec<HostPort>> = BTreeMap::new();
        for part in parts(text) {
            let (name, address) = part
                .split_once('=')
                .ok_or("expected a name before each address, such as us=10.1.0.1:7381,us=10.1.0.2:7381")?;
            regions
                .entry(Name::from_text(name.trim())?.into())
                .or_default()
                .push(HostPort::from_text(address.trim())?);
        }
        Ok(Self(regions))
    }
}

impl FromText for Prefixes {
    fn from_text(text: &str) -> Result<Self, String> {
        Ok(Self(parts(text).map(str::to_owned).collect()))
    }
}

impl FromText for OnGap {
    fn from_text(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "forget" => Ok(Self::Forget),
            "keep" => Ok(Self::Keep),
            _ => Err("expected forget or keep".into()),
        }
    }
}

/// `None` without other regions. The list may name this one, so that all regions can share it.
pub(super) fn config(
    settings: &Settings,
    secrets: Vec<String>,
    cluster_secrets: &[String],
    complaints: &mut Vec<Complaint>,
) -> Option<RegionConfig> {
    let name = settings.region.0.as_ref().map(Name::to_string).unwrap_or_default();
    let mut others = settings.regions.0.0.clone();
    others.remove(&name);
    if settings.regions.0.0.is_empty() {
        return None;
    }
    let is_local = settings.grpc.0.ip().is_loopback() && others.values().flatten().all(HostPort::is_loopback);
    let too_many = format!("expected at most {} regions, this one included", limits::REGIONS);
    let rules = [
        (name.is_empty(), "region", "regions is set, so this region needs a name"),
        (others.is_empty(), "regions", "it names only this region; each region needs a name of its own"),
        (others.len() >= limits::REGIONS, "regions", &too_many),
        (
            !is_local && settings.tls_cert_file.0.is_none(),
            "regions",
            "links between regions need TLS off loopback; set tls_cert_file, tls_key_file and tls_ca_file",
        ),
        (secrets.is_empty(), "region_secret_file", "regions need a secret; set this or SHOAL_REGION_SECRET"),
        (
            secrets.iter().any(|secret| cluster_secrets.contains(secret)),
            "region_secret_file",
            "it must differ from the cluster secret, or other regions could pose as members",
        ),
        (settings.region_rate.0.0 < MIN_RATE, "region_rate", "expected at least 64KiB"),
    ];
    complaints.extend(
        rules.into_iter().filter(|(is_broken, ..)| *is_broken).map(|(_, name, why)| (name, why.to_owned())),
    );
    let others = others
        .into_iter()
        .map(|(name, addresses)| (name, addresses.iter().map(HostPort::to_string).collect()));
    let mut config = RegionConfig::new(name, others.collect(), Secrets::new(secrets));
    config.rate = settings.region_rate.0.0;
    config.on_gap = settings.region_gap.0;
    config.invalidated = settings.region_invalidate.0.0.clone();
    Some(config)
}
