use super::route::{Form, ResponseSpec, Route, Served};
use axum::{
    extract::State,
    http::{
        HeaderMap, HeaderName, Method,
        header::{ACCEPT, CONTENT_TYPE},
    },
};
use shoal_node_base::{admin::ClusterInfo, auth::Scope};
use std::{collections::BTreeSet, sync::Arc};

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// What came before it, and what some tools read alone.
const PLAIN: &str = "text/plain; version=0.0.4; charset=utf-8";

type Info = Arc<dyn ClusterInfo>;

static METRICS: Route = Route {
    method: Method::GET,
    path: "/metrics",
    name: "metrics",
    summary: "All counters of the node",
    scope: Some(Scope::Read),
    parameters: &[],
    body: &[],
    answers: &[ResponseSpec {
        status: 200,
        about: "OpenMetrics text; the older text format of Prometheus for who accepts that alone.",
        forms: &[Form::plain("application/openmetrics-text"), Form::plain("text/plain")],
        headers: &[],
    }],
    problems: &[],
};

pub(super) fn routes(info: Info) -> Vec<Served> {
    vec![METRICS.by(metrics, info)]
}

async fn metrics(State(info): State<Info>, asked: HeaderMap) -> ([(HeaderName, &'static str); 1], String) {
    let text = info.metrics_text();
    if accepts_plain_alone(&asked) {
        ([(CONTENT_TYPE, PLAIN)], plain(&text))
    } else {
        ([(CONTENT_TYPE, OPENMETRICS)], text)
    }
}

fn accepts_plain_alone(asked: &HeaderMap) -> bool {
    let named = |media_type: &str| {
        let accepted = asked.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        accepted.flat_map(|value| value.split([',', ';'])).any(|part| part.trim() == media_type)
    };
    named("text/plain") && !named("application/openmetrics-text")
}

/// OpenMetrics text in the older format: there a counter is called what its samples are called.
fn plain(text: &str) -> String {
    let counter = |line: &'_ str| Some(line.strip_prefix("# TYPE ")?.strip_suffix(" counter")?.to_owned());
    let counters: BTreeSet<String> = text.lines().filter_map(counter).collect();
    let mut plain = String::with_capacity(text.len());
    for line in text.lines() {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        match words[..] {
            ["#", "EOF" | "UNIT", ..] => continue,
            ["#", what, name, rest] if counters.contains(name) => {
                plain.extend(["# ", what, " ", name, "_total ", rest]);
            }
            _ => plain.push_str(line),
        }
        plain.push('\n');
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::{
        super::{route::router, testing::*},
        *,
    };

    #[tokio::test]
    async fn metrics_are_openmetrics_text() {
        let answer = ask(router(routes(info(true))), "GET", "/metrics").await;
        assert_eq!((answer.status, answer.body.as_str()), (200, "shoal_entries 5\n# EOF\n"));
        assert_eq!(
            answer.header("content-type"),
            "application/openmetrics-text; version=1.0.0; charset=utf-8"
        );
    }
    #[test]
    fn who_accepts_the_older_text_alone_is_given_it() {
        let accepts =
            |value: &str| accepts_plain_alone(&HeaderMap::from_iter([(ACCEPT, value.parse().unwrap())]));
        assert!(accepts("text/plain;version=0.0.4;q=0.5, */*;q=0.1"));
        assert!(!accepts("application/openmetrics-text;version=1.0.0,text/plain;q=0.3"));
        assert!(!accepts("*/*") && !accepts_plain_alone(&HeaderMap::new()));
        let openmetrics = "# HELP a Things.\n# TYPE a counter\na_total{b=\"c d\"} 1\n\
                           # HELP t_seconds Time.\n# TYPE t_seconds histogram\n# UNIT t_seconds seconds\n\
                           t_seconds_sum 2.0\n# EOF\n";
        let expected = "# HELP a_total Things.\n# TYPE a_total counter\na_total{b=\"c d\"} 1\n\
                        # HELP t_seconds Time.\n# TYPE t_seconds histogram\nt_seconds_sum 2.0\n";
        assert_eq!(plain(openmetrics), expected);
    }
}
