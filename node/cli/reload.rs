//! Takes over what changes in a node's files while it runs: when a signal asks for it, and by itself, because a secret of
//! Kubernetes changes in place and tells nobody.

use crate::{
    output,
    settings::{Files, REGION_SECRET, SettingsError, tls_complaint},
};
use shoal_membership::{Clock as _, Cluster, Secrets, env::SystemClock};
use shoal_node::{RunningNode, diagnosis::EXPIRES_SOON, tls::Tls};
use std::{collections::BTreeMap, convert::Infallible, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    signal::unix::Signal,
    time::{MissedTickBehavior, interval},
};
use tracing::{error, info, warn};

/// How often the files are read.
const POLL: Duration = Duration::from_secs(5);
/// How often the log warns of a certificate that expires soon.
const TELL_EVERY: Duration = Duration::from_secs(24 * 3600);

/// The files of one node.
pub(crate) struct Reload {
    sources: Vec<Source>,
    expiry: Option<Expiry>,
    has_tokens_file: bool,
}

/// What one or more files hold together.
struct Source {
    what: &'static str,
    /// Reads them; true when they hold something new, which is in use now.
    take: Box<dyn Fn() -> Result<bool, String> + Send>,
    /// What was last complained of.
    complaint: Option<String>,
}

struct Expiry {
    tls: Arc<Tls>,
    /// When its operator was told of it last, and of which end.
    told: Option<(u64, Duration)>,
}

impl Reload {
    /// Those of a node that was started with these handles. `environment` holds what is in no file.
    pub(crate) fn new(
        files: Files,
        environment: BTreeMap<String, String>,
        secrets: Secrets,
        tls: Option<Arc<Tls>>,
        node: &RunningNode,
    ) -> Self {
        let (auth, cluster, has_tokens_file) =
            (node.auth(), node.local().cluster.clone(), files.tokens.is_some());
        let mut sources = Vec::new();
        let (files, environment) = (Arc::new(files), Arc::new(environment));
        if files.secrets.is_some() {
            let (files, environment) = (files.clone(), environment.clone());
            sources.push(Source::new("cluster secret", move || {
                Ok(secrets.replace(files.read_secrets(&environment).map_err(in_words)?))
            }));
        }
        if files.password.is_some() || files.tokens.is_some() {
            let files = files.clone();
            sources.push(Source::new("password and tokens", move || {
                let credentials = files.read_credentials(&environment).map_err(in_words)?;
                if credentials.is_empty() && auth.is_required() {
                    return Err("none is left, with which everybody would be let in".to_owned());
                }
                Ok(auth.replace(credentials))
            }));
        }
        if let Some((files, tls)) = files.tls.clone().zip(tls.clone()) {
            sources.push(Source::new("TLS", move || {
                let replace = |pem| tls.replace_in_cluster(&pem, dialled_at(&cluster).as_deref());
                let taken = files.read().and_then(|pem| replace(pem).map_err(tls_complaint));
                taken.map_err(|complaint| files.describe(complaint))
            }));
        }
        let expiry = tls.map(|tls| Expiry { tls, told: None });
        Self { sources, expiry, has_tokens_file }
    }

    /// The same, and the file with the secrets of regions.
    pub(crate) fn with_region_secrets(mut self, file: Option<(PathBuf, Secrets)>) -> Self {
        self.sources.extend(file.map(|(path, secrets)| {
            Source::new("region secret", move || {
                Ok(secrets.replace(REGION_SECRET.read_all(Some(&path), &BTreeMap::new()).map_err(in_words)?))
            })
        }));
        self
    }
}

/// The address at which other nodes dial this one, if there are any.
fn dialled_at(cluster: &Cluster) -> Option<String> {
    let view = cluster.view();
    let mut others = view.nodes().keys().chain(view.members().iter().map(|member| &member.node_id));
    others.any(|node| node != view.me()).then(|| cluster.me().addresses.grpc)
}

fn in_words(error: SettingsError) -> String {
    output::one_line(&error.into())
}

/// Takes over what changes, for as long as it is polled. What it cannot take, the node tells in its diagnosis.
pub(crate) async fn follow(reload: Reload, node: &RunningNode, asked: &mut Signal) -> Infallible {
    let Reload { mut sources, mut expiry, has_tokens_file } = reload;
    let mut polls = interval(POLL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let is_asked = tokio::select! {
            biased;
            _ = asked.recv() => true,
            _ = polls.tick() => false,
        };
        if is_asked {
            info!("reloading files");
        }
        for source in &mut sources {
            source.poll(is_asked);
        }
        let refused =
            sources.iter().filter_map(|it| Some(format!("{}: {}", it.what, it.complaint.as_ref()?)));
        node.note_files(refused.collect(), has_tokens_file && node.auth().anonymous().is_some());
        if let Some(expiry) = &mut expiry {
            expiry.tell(Duration::from_millis(SystemClock::default().wall().0));
        }
    }
}

impl Source {
    fn new(what: &'static str, take: impl Fn() -> Result<bool, String> + Send + 'static) -> Self {
        Self { what, take: Box::new(take), complaint: None }
    }

    /// A complaint is made once, unless somebody asked.
    fn poll(&mut self, is_asked: bool) {
        match (self.take)() {
            Ok(is_new) => {
                self.complaint = None;
                if is_new {
                    info!(what = self.what, "read anew");
                } else if is_asked {
                    info!(what = self.what, "has not changed");
                }
            }
            Err(error) => {
                if is_asked || self.complaint.as_ref() != Some(&error) {
                    error!(
                        what = self.what,
                        error, "cannot be read anew, what was there before stays in use"
                    );
                }
                self.complaint = Some(error);
            }
        }
    }
}

impl Expiry {
    fn tell(&mut self, now: Duration) {
        let expires_at = self.tls.expires_at();
        let left = Duration::from_secs(expires_at).saturating_sub(now);
        let is_told = |(of, at): (u64, Duration)| of == expires_at && now.saturating_sub(at) < TELL_EVERY;
        if now.as_secs() < self.tls.due_at(EXPIRES_SOON) || self.told.is_some_and(is_told) {
            return;
        }
        self.told = Some((expires_at, now));
        match left.as_secs() / (24 * 3600) {
            _ if left.is_zero() => error!("the TLS certificate has expired, or one of its issuers"),
            days => warn!(days, "the TLS certificate expires soon, or one of its issuers"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[test]
    fn a_complaint_is_made_once_per_change() {
        let outcome = Arc::new(Mutex::new(Ok(false)));
        let read = outcome.clone();
        let mut source = Source::new("a file", move || read.lock().clone());
        source.poll(false);
        assert_eq!(source.complaint, None);
        for why in ["unreadable", "unreadable", "too short"] {
            *outcome.lock() = Err(why.to_owned());
            source.poll(false);
            assert_eq!(source.complaint.as_deref(), Some(why));
        }
        *outcome.lock() = Ok(true);
        source.poll(true);
        assert_eq!(source.complaint, None);
    }
}
