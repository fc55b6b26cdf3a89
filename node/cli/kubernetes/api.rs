//! Reads objects from the Kubernetes API with the pod's service account.

use super::variable;
use crate::http_client::Http;
use anyhow::Context as _;
use http::StatusCode;
use serde_json::Value;
use shoal_node::{
    limits,
    tls::{Client, Connector},
};
use std::{fs, time::Duration};
use tokio::time::{Instant, sleep};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// An answer other than the object.
#[derive(Debug, thiserror::Error)]
#[error("the Kubernetes API answers {status} for {path}")]
struct Refusal {
    status: StatusCode,
    path: String,
}

/// Whether `error` says that the object or the pod's account was deleted. A missing permission may be a mistake, and proves nothing.
pub(super) fn is_gone(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|Refusal { status, .. }| {
        [StatusCode::NOT_FOUND, StatusCode::UNAUTHORIZED].contains(status)
    })
}

pub(super) struct Api {
    address: String,
}

impl Api {
    pub(super) fn of_this_pod() -> anyhow::Result<Self> {
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Ok(Self { address })
    }

    pub(super) async fn node(&self, name: &str, patience: Duration) -> anyhow::Result<Value> {
        self.get(&format!("/api/v1/nodes/{name}"), patience).await
    }

    pub(super) async fn stateful_set(&self, name: &str) -> anyhow::Result<Value> {
        let namespace = account_file("namespace")?;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}");
        self.get(&path, limits::KUBERNETES_API_PATIENCE).await
    }

    /// Retries for a while if the server is unreachable or overloaded.
    async fn get(&self, path: &str, patience: Duration) -> anyhow::Result<Value> {
        // The kubelet rotates both files.
        let (ca, token) = (account_file("ca.crt")?.into_bytes(), account_file("token")?);
        let client = Http::new(Some(Connector::new(&Client { ca, identity: None, name: None })?))?;
        let deadline = Instant::now() + patience;
        loop {
            let (error, is_transient) = match client.fetch(&self.address, path, Some(&token)).await {
                Ok((StatusCode::OK, body)) => return Ok(serde_json::from_slice(&body)?),
                Ok((status, _)) => (
                    Refusal { status, path: path.into() }.into(),
                    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
                ),
                Err(error) => (error, true),
            };
            if !is_transient || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn account_file(name: &str) -> anyhow::Result<String> {
    let path = format!("{SERVICE_ACCOUNT}/{name}");
    Ok(fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deleted_object_or_account_is_gone() {
        let is_gone_by = |status| {
            is_gone(&Refusal { status: StatusCode::from_u16(status).unwrap(), path: String::new() }.into())
        };
        assert_eq!([401, 403, 404, 503].map(is_gone_by), [true, false, true, false]);
        assert!(!is_gone(&anyhow::anyhow!("no route to host")));
    }
}
