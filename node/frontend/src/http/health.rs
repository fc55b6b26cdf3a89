use super::route::{Form, ResponseSpec, Route, Served};
use axum::{
    Json,
    extract::State,
    http::{Method, StatusCode},
};
use schemars::JsonSchema;
use serde::Serialize;
use shoal_node_base::admin::{ClusterInfo, StopRisk};
use std::sync::Arc;

type Info = Arc<dyn ClusterInfo>;

static LIVE: Route = Route {
    method: Method::GET,
    path: "/health/live",
    name: "live",
    summary: "Whether the process answers",
    scope: None,
    parameters: &[],
    body: &[],
    answers: &[ResponseSpec {
        status: 200,
        about: "It does.",
        forms: &[Form::plain("text/plain")],
        headers: &[],
    }],
    problems: &[],
};

static READY: Route = Route {
    method: Method::GET,
    path: "/health/ready",
    name: "ready",
    summary: "Whether the node has its ring record and votes for all its vnodes",
    scope: None,
    parameters: &[],
    body: &[],
    answers: &[readiness(200, "It does."), readiness(503, "It does not yet.")],
    problems: &[],
};

static QUORUM: Route = Route {
    method: Method::GET,
    path: "/health/quorum",
    name: "quorum",
    summary: "Whether the node is ready, reaches a majority of the members and is not stopping",
    scope: None,
    parameters: &[],
    body: &[],
    answers: &[
        ResponseSpec { status: 200, about: "It is.", forms: &[Form::json::<Quorum>()], headers: &[] },
        ResponseSpec { status: 503, about: "It is not.", forms: &[Form::json::<Quorum>()], headers: &[] },
    ],
    problems: &[],
};

static SAFE_TO_STOP: Route = Route {
    method: Method::GET,
    path: "/health/safe-to-stop",
    name: "safe_to_stop",
    summary: "Whether nothing would be lost if this node stopped now",
    scope: None,
    parameters: &[],
    body: &[],
    answers: STOPPING,
    problems: &[],
};

static ZONE_SAFE_TO_STOP: Route = Route {
    method: Method::GET,
    path: "/health/zone-safe-to-stop",
    name: "zone_safe_to_stop",
    summary: "Whether nothing would be lost if all members of this node's zone stopped now",
    scope: None,
    parameters: &[],
    body: &[],
    answers: STOPPING,
    problems: &[],
};

const STOPPING: &[ResponseSpec] = &[
    ResponseSpec { status: 200, about: "Nothing would.", forms: &[Form::json::<Stopping>()], headers: &[] },
    ResponseSpec { status: 503, about: "Something might.", forms: &[Form::json::<Stopping>()], headers: &[] },
];

const READINESS: &[Form] = &[Form::json::<Readiness>()];

const fn readiness(status: u16, about: &'static str) -> ResponseSpec {
    ResponseSpec { status, about, forms: READINESS, headers: &[] }
}

pub(super) fn routes(info: Info) -> Vec<Served> {
    vec![
        LIVE.by(live, ()),
        READY.by(ready, info.clone()),
        QUORUM.by(quorum, info.clone()),
        SAFE_TO_STOP.by(safe_to_stop, info.clone()),
        ZONE_SAFE_TO_STOP.by(zone_safe_to_stop, info),
    ]
}

/// How far a node is.
#[derive(Serialize, JsonSchema)]
struct Readiness {
    ready: bool,
    vnodes_ready: u32,
    vnodes_owned: u32,
    /// What the node waits for, or what is wrong with its place in the cluster, with the node as the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    notice: Option<String>,
}

/// Whether a balancer should send clients.
#[derive(Serialize, JsonSchema)]
struct Quorum {
    quorum: bool,
    /// Why not.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// What stopping would do.
#[derive(Serialize, JsonSchema)]
struct Stopping {
    safe: bool,
    /// Why not.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

async fn safe_to_stop(State(info): State<Info>) -> (StatusCode, Json<Stopping>) {
    stopping(info.stop_risk())
}

async fn zone_safe_to_stop(State(info): State<Info>) -> (StatusCode, Json<Stopping>) {
    stopping(info.zone_stop_risk())
}

fn stopping(risk: Option<StopRisk>) -> (StatusCode, Json<Stopping>) {
    let status = if risk.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(Stopping { safe: risk.is_none(), reason: risk.map(|risk| risk.to_string()) }))
}

async fn quorum(State(info): State<Info>) -> (StatusCode, Json<Quorum>) {
    let reason = info.quorum_problem();
    let status = if reason.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(Quorum { quorum: reason.is_none(), reason }))
}

async fn live() -> &'static str {
    "live\n"
}

async fn ready(State(info): State<Info>) -> (StatusCode, Json<Readiness>) {
    let stats = info.stats();
    let readiness = Readiness {
        ready: info.is_ready(),
        vnodes_ready: stats.vnodes_ready,
        vnodes_owned: stats.vnodes_owned,
        notice: info.notice(),
    };
    let status = if readiness.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(readiness))
}

#[cfg(test)]
mod tests {
    use super::{
        super::{route::router, testing::*},
        *,
    };

    #[tokio::test]
    async fn a_node_that_rebuilds_is_live_but_not_ready() {
        let answer = async |ready, path| ask(router(routes(info(ready))), "GET", path).await;
        assert_eq!(answer(false, "/health/live").await.status, 200);
        let rebuilding = answer(false, "/health/ready").await;
        assert_eq!((rebuilding.status, rebuilding.header("content-type")), (503, "application/json"));
        assert_eq!(rebuilding.body, r#"{"ready":false,"vnodes_ready":3,"vnodes_owned":8}"#);
        let rebuilt = answer(true, "/health/ready").await;
        assert_eq!(rebuilt.status, 200);
        assert_eq!(rebuilt.body, r#"{"ready":true,"vnodes_ready":8,"vnodes_owned":8}"#);
    }

    #[tokio::test]
    async fn a_node_tells_whether_it_can_be_spared() {
        let answer = async |ready| ask(router(routes(info(ready))), "GET", "/health/safe-to-stop").await;
        assert_eq!((answer(true).await.status, answer(true).await.body), (200, r#"{"safe":true}"#.into()));
        let refused = answer(false).await;
        assert_eq!(refused.status, 503);
        assert_eq!(refused.body, r#"{"safe":false,"reason":"the members are changing"}"#);
    }
}
