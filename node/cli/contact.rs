//! Where a command finds its node and its credentials: in its own flags and variables, or else in the node's settings.

use crate::{
    key_commands::Target,
    settings::{self, Flags, Layers},
    tls_options::TlsOptions,
    token::Secret,
};
use anyhow::{Result, anyhow};
use clap::Args;
use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

/// The settings file of a node.
#[derive(Debug, Args)]
pub(crate) struct SettingsFile {
    /// Take the address, the password and TLS from this shoal.toml [default without an address: the variable SHOAL_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// The settings of a node, as far as a command needs them. It reads no others, such as the cluster's secret.
pub(crate) struct NodeSettings(Layers);

/// How a command reaches its cluster.
pub(crate) struct Contact {
    /// gRPC addresses.
    pub(crate) nodes: Vec<String>,
    pub(crate) tls: TlsOptions,
    pub(crate) secret: Option<Secret>,
}

impl Contact {
    pub(crate) fn of(target: &Target) -> Result<Self> {
        let settings = target.settings.read(!target.node.is_empty())?;
        Ok(Self {
            nodes: if target.node.is_empty() { vec![settings.address("grpc")?] } else { target.node.clone() },
            tls: settings.tls(&target.tls),
            secret: target.token.read_or(settings.path("password_file"))?,
        })
    }
}

impl SettingsFile {
    /// A command that `has_address` may mean another cluster than the variables of this machine's node describe.
    pub(crate) fn read(&self, has_address: bool) -> Result<NodeSettings> {
        if has_address && self.config.is_none() {
            return Ok(NodeSettings(Layers::default()));
        }
        let environment = settings::environment();
        let named = environment.get("SHOAL_CONFIG").filter(|path| !path.is_empty()).map(PathBuf::from);
        let flags = Flags { config: self.config.clone().or(named), ..Flags::default() };
        Ok(NodeSettings(Layers::read(&flags, &environment)?))
    }
}

impl NodeSettings {
    /// Where the node's own machine reaches this port.
    pub(crate) fn address(&self, port: &'static str) -> Result<String> {
        let listen = settings::read::<SocketAddr>(self.0.value(port).trim());
        let mut address = listen.map_err(|why| anyhow!("{}", self.0.fault(port, why)))?;
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        Ok(address.to_string())
    }

    /// What the node's peers use, unless a CA is `given`. The node's key is read only if clients need a certificate.
    pub(crate) fn tls(&self, given: &TlsOptions) -> TlsOptions {
        let mut tls = given.clone();
        if tls.tls_ca.is_none() {
            tls.tls_ca = self.path("tls_ca_file");
            tls.tls_name = tls.tls_name.or(self.text("tls_peer_name"));
            if tls.tls_cert.is_none() && self.text("tls_client_ca_file").is_some() {
                (tls.tls_cert, tls.tls_key) = (self.path("tls_cert_file"), self.path("tls_key_file"));
            }
        }
        tls
    }

    fn text(&self, name: &str) -> Option<String> {
        Some(self.0.value(name).trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(values: &[(&'static str, &str)]) -> NodeSettings {
        let mut flags = Flags::default();
        flags.values.extend(values.iter().map(|(name, text)| (*name, (*text).to_owned())));
        NodeSettings(Layers::read(&flags, &Default::default()).unwrap())
    }

    #[test]
    fn a_port_on_every_interface_is_dialled_on_loopback() {
        assert_eq!(settings(&[]).address("grpc").unwrap(), "127.0.0.1:7381");
        let address = |text| settings(&[("grpc", text)]).address("grpc");
        let dialled = ["0.0.0.0:1", "[::]:1", "10.0.0.1:1"].map(|text| address(text).unwrap());
        assert_eq!(dialled, ["127.0.0.1:1", "[::1]:1", "10.0.0.1:1"]);
        assert!(address("7381").unwrap_err().to_string().contains("invalid value '7381' for grpc"));
    }

    #[test]
    fn the_key_of_the_node_is_used_only_if_it_is_needed_and_no_ca_is_given() {
        let files = [("tls_ca_file", "ca"), ("tls_key_file", "key"), ("tls_client_ca_file", "clients")];
        let used = |values, tls_ca| {
            let tls =
                settings(values).tls(&TlsOptions { tls_ca, tls_cert: None, tls_key: None, tls_name: None });
            (tls.tls_ca.unwrap(), tls.tls_key)
        };
        assert_eq!(used(&files[..2], None), ("ca".into(), None));
        assert_eq!(used(&files, None), ("ca".into(), Some("key".into())));
        assert_eq!(used(&files, Some("own".into())), ("own".into(), None));
    }
}
