//! What a row of the table of settings declares.

use shoal_membership::{Addresses, Secrets};
use shoal_node::{auth::Credentials, tls::Tls};
use shoal_proto::types::NodeId;
use std::sync::Arc;

/// One setting: what the file, the environment, the flags and the help have in common.
#[derive(Debug)]
pub(crate) struct Setting {
    /// Its name in the file. `SHOAL_` and the name in capitals is its variable, dashes make it the flag.
    pub(crate) name: &'static str,
    /// What the help calls the value.
    pub(crate) value_name: &'static str,
    /// The value as text; empty for none.
    pub(crate) default: &'static str,
    /// One line for people.
    pub(crate) help: &'static str,
    /// The group of flags in the help.
    pub(crate) heading: &'static str,
}

impl Setting {
    /// The flag, without the two dashes in front.
    pub(crate) fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// The environment variable.
    pub(crate) fn variable(&self) -> String {
        format!("SHOAL_{}", self.name.to_ascii_uppercase())
    }

    /// Whether the bare flag means `true`.
    pub(crate) fn is_switch(&self) -> bool {
        self.default == "false"
    }
}

/// The parts of a node's configuration that come from files or from several settings.
pub(super) struct Derived {
    pub(super) secrets: Secrets,
    pub(super) credentials: Credentials,
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) node_id: NodeId,
    pub(super) seeds: Vec<String>,
    pub(super) advertise: Addresses,
    pub(super) told: Vec<(&'static str, String)>,
}

/// Makes `SETTINGS`, `Settings` and `Settings::node_config` of one list. A field of `NodeConfig` that no row fills does not compile.
macro_rules! settings {
    ($([$heading:literal] $(
        #[doc = $help:literal]
        $name:ident: $type:ty = $default:literal, $value_name:literal
        $(=> node.$node:ident)? $(=> listen.$listen:ident)? $(=> gossip.$gossip:ident)? $(=> clients.$clients:ident)?;
    )*)*) => {
        /// Every setting.
        pub(crate) const SETTINGS: &[Setting] = &[$($(Setting {
            name: stringify!($name),
            value_name: $value_name,
            default: $default,
            help: $help.trim_ascii_start(),
            heading: $heading,
        },)*)*];

        /// The settings in their types.
        #[derive(Debug, Clone, PartialEq)]
        pub(crate) struct Settings {
            $($(pub(super) $name: Text<$type>,)*)*
        }

        impl Settings {
            pub(super) fn read(reader: &mut Reader<'_>) -> Self {
                Self { $($($name: reader.read(stringify!($name), $default),)*)* }
            }

            pub(super) fn node_config(self, derived: Derived) -> NodeConfig {
                let Derived { secrets, credentials, tls, node_id, seeds, advertise, told } = derived;
                NodeConfig {
                    $($($($node: self.$name.0.into(),)?)*)*
                    listen: ListenAddresses { $($($($listen: self.$name.0,)?)*)* },
                    gossip: GossipConfig { $($($($gossip: self.$name.0,)?)*)* },
                    clients: ClientGrants { $($($($clients: self.$name.0.into(),)?)*)* },
                    hint_window: limits::HINT_WINDOW,
                    forget_after: limits::FORGET_AFTER,
                    secrets, credentials, tls, node_id, seeds, advertise, told,
                }
            }
        }
    };
}

pub(super) use settings;
