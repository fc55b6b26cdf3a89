//! The HTTP client of commands, with or without TLS.

use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, ResponseFuture, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use shoal_node::{limits, tls::Connector};
use std::time::Duration;
use tokio::time::timeout;

/// A pool of connections.
#[derive(Clone)]
pub(crate) enum Http {
    Plain(Client<HttpConnector, Full<Bytes>>),
    Secured(Client<HttpsConnector<HttpConnector>, Full<Bytes>>),
}

impl Http {
    /// A client that keeps no connection open.
    ///
    /// # Errors
    /// When the name that certificates must hold is invalid.
    pub(crate) fn new(tls: Option<Connector>) -> anyhow::Result<Self> {
        Self::pooled(tls, 0, limits::HTTP_FETCH_TIMEOUT)
    }

    /// A client that keeps up to `idle` connections to each host open.
    ///
    /// # Errors
    /// As [`Http::new`].
    pub(crate) fn pooled(
        tls: Option<Connector>,
        idle: usize,
        connect_timeout: Duration,
    ) -> anyhow::Result<Self> {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(connect_timeout));
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_max_idle_per_host(idle);
        Ok(match tls {
            None => Self::Plain(builder.build(connector)),
            Some(tls) => Self::Secured(builder.build(secured(connector, &tls)?)),
        })
    }

    pub(crate) fn scheme(&self) -> &'static str {
        match self {
            Self::Plain(_) => "http",
            Self::Secured(_) => "https",
        }
    }

    pub(crate) fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        match self {
            Self::Plain(client) => client.request(request),
            Self::Secured(client) => client.request(request),
        }
    }

    /// Gets a small document.
    ///
    /// # Errors
    /// When no complete answer arrives in time.
    pub(crate) async fn fetch(
        &self,
        address: &str,
        path: &str,
        token: Option<&str>,
    ) -> anyhow::Result<(StatusCode, Bytes)> {
        let url = format!("{}://{address}{path}", self.scheme());
        let mut request = Request::get(&url);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let answer = async {
            let (head, body) = self.request(request.body(Full::default())?).await?.into_parts();
            let body = Limited::new(body, limits::HTTP_FETCH_BYTES).collect().await;
            anyhow::Ok((head.status, body.map_err(anyhow::Error::from_boxed)?.to_bytes()))
        };
        let what = || format!("cannot get {url}");
        timeout(limits::HTTP_FETCH_TIMEOUT, answer).await.with_context(what)?.with_context(what)
    }
}

fn secured(mut inner: HttpConnector, tls: &Connector) -> anyhow::Result<HttpsConnector<HttpConnector>> {
    // It would refuse `https`.
    inner.enforce_http(false);
    let builder = HttpsConnectorBuilder::new().with_tls_config(tls.config()).https_only();
    let builder = match tls.name() {
        Some(name) => {
            builder.with_server_name_resolver(FixedServerNameResolver::new(name.to_owned().try_into()?))
        }
        None => builder,
    };
    Ok(builder.enable_http1().wrap_connector(inner))
}
