//! Orders faults for the nodes of `shoal dev`: by `POST /nodes/NODE/ACTION` from any language, or by the command.

use crate::{http_client::Http, output};
use anyhow::{Context as _, ensure};
use axum::{
    Router,
    extract::{Path, State},
    http::{HeaderMap, Request, StatusCode, header},
    routing::post,
};
use clap::ValueEnum;
use http_body_util::{BodyExt as _, Full, Limited};
use shoal_node::limits;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
};

const ADDRESS: &str = "127.0.0.1:7378";
/// Orders that wait for their turn.
const WAITING: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Action {
    /// Stop a node in order; it hands over its hints, and loses its keys
    Stop,
    /// End a node at once; it loses its keys and its hints
    Kill,
    /// Start a node again; it copies its keys from the others
    Start,
    /// Freeze a node; its connections stay open, and get no answer
    Pause,
    /// Let a paused node run on
    Resume,
    /// Cut a node off from the other nodes of its cluster; clients still reach it
    Isolate,
    /// Connect an isolated node again
    Heal,
}

pub(super) struct Order {
    pub(super) node: usize,
    pub(super) action: Action,
    pub(super) done: oneshot::Sender<anyhow::Result<()>>,
}

impl Action {
    fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns once the cluster on this machine has carried it out.
    pub(super) async fn send(self, node: usize) -> anyhow::Result<()> {
        let action = self.name();
        let request =
            Request::post(format!("http://{ADDRESS}/nodes/{node}/{action}")).body(Full::default())?;
        let answer = Http::new(None)?.request(request).await;
        let (head, body) =
            answer.with_context(|| format!("no `shoal dev` answers at {ADDRESS}"))?.into_parts();
        let body = Limited::new(body, limits::HTTP_FETCH_BYTES).collect().await;
        let text = body.map_err(anyhow::Error::from_boxed)?.to_bytes();
        ensure!(head.status.is_success(), "{}", output::printable(text.trim_ascii_end()));
        Ok(())
    }
}

/// Takes orders until the process ends. If another program has the port, the cluster runs without faults.
pub(super) async fn listen() -> mpsc::Receiver<Order> {
    let (orders, received) = mpsc::channel(WAITING);
    let router = Router::new().route("/nodes/{node}/{action}", post(order)).with_state(orders);
    match TcpListener::bind(ADDRESS).await {
        Ok(listener) => drop(tokio::spawn(axum::serve(listener, router).into_future())),
        Err(error) => tracing::warn!(address = ADDRESS, %error, "cannot listen for faults"),
    }
    received
}

async fn order(
    State(orders): State<mpsc::Sender<Order>>,
    Path((node, action)): Path<(usize, String)>,
    headers: HeaderMap,
) -> (StatusCode, String) {
    // Any web page could otherwise have a browser send an order.
    if headers.contains_key(header::ORIGIN) {
        return (StatusCode::FORBIDDEN, "web pages cannot order faults\n".into());
    }
    let Ok(action) = Action::from_str(&action, false) else {
        let names = Vec::from_iter(Action::value_variants().iter().map(|it| it.name()));
        return (StatusCode::NOT_FOUND, format!("the actions are {}\n", names.join(", ")));
    };
    let (done, result) = oneshot::channel();
    // An order that finds no room is dropped, and so is its answer.
    drop(orders.try_send(Order { node, action, done }));
    match result.await {
        Ok(Ok(())) => (StatusCode::OK, String::new()),
        Ok(Err(error)) => (StatusCode::CONFLICT, output::one_line(&error) + "\n"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "too many orders wait, or the cluster stops\n".into()),
    }
}
