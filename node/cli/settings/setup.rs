use super::{
    Layers, LogFilter, LogFormat, Settings,
    declare::Derived,
    failover,
    fault::SettingsError,
    flash::FlashSetup,
    regions,
    rules::{self, Complaint, Given},
    secret,
    table::SETTINGS,
    tls::TlsFiles,
    tokens,
    units::{HostPort, is_unspecified},
};
use shoal_membership::{Addresses, Secrets};
use shoal_node::{
    StartOptions,
    auth::{Credential, Credentials, DEFAULT_USER, Digest, Scope},
    config::{ListenAddresses, NodeConfig},
};
use shoal_proto::types::NodeId;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

/// All that a process needs to run one node.
pub(crate) struct Setup {
    /// What the node takes.
    pub(crate) node: NodeConfig,
    /// What it is told besides.
    pub(crate) options: StartOptions,
    /// Where it keeps its state.
    pub(crate) state_dir: PathBuf,
    /// Where its memory goes when it stops, if anywhere.
    pub(crate) snapshot_dir: Option<PathBuf>,
    /// Where its evicted strings go, if anywhere.
    pub(crate) flash: Option<FlashSetup>,
    /// What is logged.
    pub(crate) log: LogFilter,
    /// How it is written.
    pub(crate) log_format: LogFormat,
    /// Files that are read again while it runs.
    pub(crate) files: Files,
}

/// Files whose contents may change while a node runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Files {
    /// The cluster's secrets.
    pub(crate) secrets: Option<PathBuf>,
    /// The secrets of its regions.
    pub(crate) region_secrets: Option<PathBuf>,
    /// The password of clients.
    pub(crate) password: Option<PathBuf>,
    /// Their tokens.
    pub(crate) tokens: Option<PathBuf>,
    /// What TLS is made of.
    pub(crate) tls: Option<TlsFiles>,
}

impl Files {
    fn of(settings: &Settings, complaints: &mut Vec<Complaint>) -> Self {
        Self {
            secrets: settings.secret_file.0.clone(),
            region_secrets: settings.region_secret_file.0.clone(),
            password: settings.password_file.0.clone(),
            tokens: settings.tokens_file.0.clone(),
            tls: TlsFiles::of(settings, complaints),
        }
    }

    /// What nodes prove to each other.
    ///
    /// # Errors
    /// See [`secret::Secret::read_all`].
    pub(crate) fn read_secrets(
        &self,
        environment: &BTreeMap<String, String>,
    ) -> Result<Vec<String>, SettingsError> {
        secret::CLUSTER.read_all(self.secrets.as_deref(), environment)
    }

    /// What clients may prove, from everywhere it is kept.
    ///
    /// # Errors
    /// See [`secret::Secret::read`] and [`tokens::read`].
    pub(crate) fn read_credentials(
        &self,
        environment: &BTreeMap<String, String>,
    ) -> Result<Credentials, SettingsError> {
        let password = secret::PASSWORD.read(self.password.as_deref(), environment)?;
        let default =
            |secret: String| Credential::new(DEFAULT_USER, Scope::Write, Digest::of(secret.as_bytes()));
        tokens::read(password.map(default), self.tokens.as_deref())
    }
}

impl Setup {
    /// Checks the settings and fills in what follows from others.
    ///
    /// # Errors
    /// Everything that is wrong with the settings.
    pub(crate) fn new(
        layers: &Layers,
        environment: &BTreeMap<String, String>,
    ) -> Result<Self, SettingsError> {
        let settings = layers.settings()?;
        let mut complaints = Vec::new();
        let files = Files::of(&settings, &mut complaints);
        let secrets = files.read_secrets(environment)?;
        let credentials = files.read_credentials(environment)?;
        let given = Given { secret: !secrets.is_empty(), credentials: !credentials.is_empty() };
        complaints.extend(rules::check(&settings, given));
        let tls = files
            .tls
            .as_ref()
            .and_then(|files| files.load().map_err(|complaint| complaints.push(complaint)).ok());
        let region_secrets = secret::REGION.read_all(files.region_secrets.as_deref(), environment)?;
        let regions = regions::config(&settings, region_secrets, &secrets, &mut complaints);
        let flash = FlashSetup::of(&settings, &mut complaints);
        let advertise = advertise(&settings, &mut complaints);
        let failover = failover::config(&settings, &advertise.resp, &mut complaints);
        let node_id = node_id(&settings, &advertise, &mut complaints);
        match node_id {
            Some(node_id) if complaints.is_empty() => {
                let (secrets, seeds) = (Secrets::new(secrets), seeds(&settings, &advertise));
                let derived =
                    Derived { secrets, credentials, tls, node_id, seeds, advertise, told: told(layers) };
                let mut setup = Self::from_parts(settings, files, derived);
                setup.options.failover = failover;
                Ok(Self { options: setup.options.regions(regions), flash, ..setup })
            }
            _ => {
                let faults = complaints.into_iter().map(|(name, why)| layers.fault(name, why));
                Err(SettingsError::Invalid(faults.collect()))
            }
        }
    }

    /// Whether the node is one of the first members; otherwise it is a gateway until it joins.
    pub(crate) fn is_member(&self) -> bool {
        self.node.seeds.contains(&self.node.advertise.gossip)
    }

    /// The address of its gRPC if others are told of a gossip address that they reach and of that one, which they do not: members
    /// dial each other there.
    pub(crate) fn unreached_grpc(&self) -> Option<&str> {
        let Addresses { gossip, grpc, .. } = &self.node.advertise;
        let is_local = |address: &str| address.parse::<HostPort>().is_ok_and(|address| address.is_loopback());
        (is_local(grpc) && !is_local(gossip)).then_some(grpc)
    }

    /// What is likely wrong with a seed whose port this node uses for something else than gossip.
    pub(crate) fn misplaced_seed(&self) -> Option<String> {
        let ListenAddresses { resp, http, grpc, gossip, .. } = self.node.listen;
        let others = [("RESP", resp.port()), ("HTTP", http.port()), ("gRPC", grpc.port())];
        self.node.seeds.iter().find_map(|seed| {
            let port = seed.rsplit(':').next()?.parse::<u16>().ok().filter(|port| *port != gossip.port())?;
            let (name, _) = others.iter().find(|(_, other)| *other == port)?;
            Some(format!("the seed {seed} has this node's {name} port; seeds are gossip addresses, and its gossip port is {}", gossip.port()))
        })
    }

    /// The tokens file, if it has no token.
    pub(crate) fn empty_tokens_file(&self) -> Option<&Path> {
        self.files
            .tokens
            .as_deref()
            .filter(|path| tokens::read(None, Some(path)).is_ok_and(|all| all.is_empty()))
    }

    /// Whether DNS has a say in that.
    pub(crate) fn has_named_seeds(&self) -> bool {
        self.node.seeds.iter().any(|seed| seed.parse::<SocketAddr>().is_err())
    }

    /// Whether clients from other machines are let in without proving anything.
    pub(crate) fn is_open_to_strangers(&self) -> bool {
        let ListenAddresses { resp, http, grpc, memcached, .. } = self.node.listen;
        let is_reachable = |frontend: SocketAddr| !frontend.ip().is_loopback();
        let standalone = self.options.failover.standalone.as_ref().map(|endpoint| endpoint.listen);
        let mut frontends = [resp, http, grpc].into_iter().chain(memcached).chain(standalone);
        self.node.credentials.is_empty() && frontends.any(is_reachable)
    }

    fn from_parts(settings: Settings, files: Files, derived: Derived) -> Self {
        let directory = derived.node_id.as_str().replace([':', '/'], "_");
        Self {
            state_dir: settings
                .state_dir
                .0
                .clone()
                .unwrap_or_else(|| PathBuf::from("shoal-state").join(directory)),
            options: StartOptions::default()
                .first_members(settings.first_members.0)
                .single_slot_databases(settings.single_slot_databases.0.clone())
                .accept_loss(settings.accept_loss.0)
                .expects_members(!settings.bootstrap.0)
                .io_uring(settings.io_uring.0)
                .memory_policy(settings.eviction_policy.0),
            snapshot_dir: settings.snapshot_dir.0.clone(),
            flash: None,
            log: settings.log.0.clone(),
            log_format: settings.log_format.0,
            files,
            node: settings.node_config(derived),
        }
    }
}

fn seeds(settings: &Settings, advertise: &Addresses) -> Vec<String> {
    if settings.bootstrap.0 {
        vec![advertise.gossip.clone()]
    } else {
        settings.seed.0.iter().map(HostPort::to_string).collect()
    }
}

/// Every setting as it was written. None of them is itself a secret.
fn told(layers: &Layers) -> Vec<(&'static str, String)> {
    SETTINGS.iter().map(|setting| (setting.name, layers.value(setting.name))).collect()
}

/// What the node tells others to dial. A frontend that listens on every interface takes the host under which others reach gossip.
fn advertise(settings: &Settings, complaints: &mut Vec<Complaint>) -> Addresses {
    let told_gossip = settings.advertise_gossip.0;
    let is_reached = |ip: IpAddr| !is_unspecified(ip) && !ip.is_loopback();
    let gossip = told_gossip.or(Some(settings.gossip.0).filter(|listen| is_reached(listen.ip())));
    let mut frontend = |name, told: Option<String>, listen: SocketAddr| match (told, gossip) {
        (Some(told), _) => told,
        (None, _) if !is_unspecified(listen.ip()) => listen.to_string(),
        (None, Some(gossip)) => SocketAddr::new(gossip.ip(), listen.port()).to_string(),
        // The address that gossip needs will do for this frontend, too.
        (None, None) if name != "advertise_gossip" && is_unspecified(settings.gossip.0.ip()) => String::new(),
        (None, None) => {
            complaints.push((name, format!("others cannot dial {listen}, where this node listens")));
            String::new()
        }
    };
    let text = |told: &Option<HostPort>| told.as_ref().map(HostPort::to_string);
    Addresses {
        gossip: frontend("advertise_gossip", told_gossip.map(|told| told.to_string()), settings.gossip.0),
        grpc: frontend("advertise_grpc", text(&settings.advertise_grpc.0), settings.grpc.0),
        resp: frontend("advertise_resp", text(&settings.advertise_resp.0), settings.resp.0),
        http: frontend("advertise_http", text(&settings.advertise_http.0), settings.http.0),
    }
}

fn node_id(settings: &Settings, advertise: &Addresses, complaints: &mut Vec<Complaint>) -> Option<NodeId> {
    if let Some(told) = &settings.node_id.0 {
        return Some(told.clone());
    }
    let id = NodeId::new(&advertise.gossip).ok();
    if id.is_none() && !advertise.gossip.is_empty() {
        complaints.push(("node_id", format!("the gossip address {} cannot be one", advertise.gossip)));
    }
    id
}
