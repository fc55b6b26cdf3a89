//! Pure: adds up what the nodes tell of their traffic. Its fields are those of `--json`.

use serde::Serialize;
use shoal_node::diagnosis::{
    Diagnosis,
    traffic::{Figures, Sum},
    wire::{self, DiagnoseResponse, RequestCounts, Traffic},
};
use std::{cmp::Reverse, collections::BTreeMap};

/// So many bytes keep a node about as busy as one request.
const REQUEST_BYTES: f64 = 1_024.0;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) diagnosis: Diagnosis,
    pub(super) total: Figures,
    pub(super) nodes: BTreeMap<String, Figures>,
    /// The nodes that have not answered.
    pub(super) silent: Vec<String>,
    pub(super) protocols: BTreeMap<String, Figures>,
    pub(super) levels: BTreeMap<String, Figures>,
    pub(super) callers: Vec<BusyCaller>,
    pub(super) hot_keys: Vec<HotKey>,
    pub(super) big_keys: Vec<BigKey>,
    /// With the failed ones, the latest first.
    pub(super) slow_requests: Vec<SlowRequest>,
}

#[derive(Serialize)]
pub(super) struct Caller {
    pub(super) protocol: String,
    pub(super) address: String,
    pub(super) user: String,
    pub(super) name: String,
}

#[derive(Serialize)]
pub(super) struct BusyCaller {
    /// One of its connections.
    #[serde(flatten)]
    pub(super) caller: Caller,
    pub(super) requests_per_second: f64,
    pub(super) big_bytes_per_second: f64,
    /// The key of most of its load on the node where it is busiest.
    pub(super) key: Option<String>,
}

#[derive(Serialize)]
pub(super) struct HotKey {
    pub(super) key: String,
    pub(super) requests_per_second: f64,
}

#[derive(Serialize)]
pub(super) struct BigKey {
    pub(super) key: String,
    pub(super) bytes: u64,
    pub(super) requests_per_second: f64,
    pub(super) caller: Caller,
}

#[derive(Serialize)]
pub(super) struct SlowRequest {
    pub(super) at_unix_ms: u64,
    pub(super) duration_us: u64,
    pub(super) node_id: String,
    pub(super) command: String,
    pub(super) key: String,
    pub(super) level: Option<String>,
    pub(super) caller: Caller,
    pub(super) waited_for: Vec<String>,
    pub(super) error: Option<String>,
}

/// The nodes that have answered.
type Told<'a> = [(&'a str, &'a Traffic)];

impl From<DiagnoseResponse> for Report {
    fn from(answer: DiagnoseResponse) -> Self {
        let told =
            Vec::from_iter(answer.nodes.iter().filter_map(|it| Some((&*it.node_id, it.traffic.as_ref()?))));
        let figures = |told: &Told<'_>, is_meant: &dyn Fn(&RequestCounts) -> bool| {
            let mut sum = Sum::default();
            for (_, Traffic { counts, window_ms, .. }) in told {
                counts
                    .iter()
                    .filter(|it| is_meant(it))
                    .for_each(|it| sum.add(it.errors, &it.durations, *window_ms));
            }
            sum.figures(&answer.bucket_bounds_us)
        };
        let by = |name_of: fn(&RequestCounts) -> &String| {
            let mut groups = BTreeMap::new();
            for name in told.iter().flat_map(|(_, traffic)| &traffic.counts).map(name_of) {
                groups.entry(name.clone()).or_insert_with(|| figures(&told, &|it| name_of(it) == name));
            }
            groups
        };
        Self {
            total: figures(&told, &|_| true),
            nodes: told.iter().map(|node| (node.0.to_owned(), figures(&[*node], &|_| true))).collect(),
            silent: answer
                .nodes
                .iter()
                .filter(|it| it.traffic.is_none())
                .map(|it| it.node_id.clone())
                .collect(),
            protocols: by(|it| &it.protocol),
            levels: by(|it| &it.level),
            callers: callers(&told),
            hot_keys: hot_keys(&told),
            big_keys: big_keys(&told),
            slow_requests: slow_requests(&told),
            diagnosis: answer.into(),
        }
    }
}

impl Caller {
    fn of(told: Option<&wire::Caller>) -> Self {
        let wire::Caller { protocol, address, user, name } = told.cloned().unwrap_or_default();
        Self { protocol, address, user, name: text(&name) }
    }

    /// What the connections of one program have in common.
    pub(super) fn group(&self) -> [&str; 4] {
        [&self.protocol, self.address.rsplit_once(':').map_or("", |(host, _)| host), &self.user, &self.name]
    }
}

fn callers(told: &Told<'_>) -> Vec<BusyCaller> {
    let rows = told.iter().flat_map(|(_, traffic)| &traffic.callers).map(|it| BusyCaller {
        caller: Caller::of(it.caller.as_ref()),
        requests_per_second: it.requests_per_second,
        big_bytes_per_second: it.bytes_per_second,
        key: it.key.as_deref().map(text),
    });
    let load = |it: &BusyCaller| it.requests_per_second + it.big_bytes_per_second / REQUEST_BYTES;
    merged(
        rows.collect(),
        load,
        |a, b| a.caller.group() == b.caller.group(),
        |sum, it| {
            sum.requests_per_second += it.requests_per_second;
            sum.big_bytes_per_second += it.big_bytes_per_second;
        },
    )
}

fn hot_keys(told: &Told<'_>) -> Vec<HotKey> {
    let rows = told.iter().flat_map(|(_, traffic)| &traffic.hot_keys);
    let rows = rows.map(|it| HotKey { key: text(&it.key), requests_per_second: it.requests_per_second });
    merged(
        rows.collect(),
        |it| it.requests_per_second,
        |a, b| a.key == b.key,
        |sum, it| sum.requests_per_second += it.requests_per_second,
    )
}

fn big_keys(told: &Told<'_>) -> Vec<BigKey> {
    let rows = told.iter().flat_map(|(_, traffic)| &traffic.big_keys).map(|it| BigKey {
        key: text(&it.key),
        bytes: it.bytes,
        requests_per_second: it.requests_per_second,
        caller: Caller::of(it.caller.as_ref()),
    });
    merged(
        rows.collect(),
        |it| it.bytes as f64 * it.requests_per_second,
        |a, b| a.key == b.key,
        |sum, it| {
            sum.requests_per_second += it.requests_per_second;
            sum.bytes = sum.bytes.max(it.bytes);
        },
    )
}

fn slow_requests(told: &Told<'_>) -> Vec<SlowRequest> {
    let logged =
        told.iter().flat_map(|(node, traffic)| traffic.logged.iter().map(move |it| (*node, it.clone())));
    let mut rows = Vec::from_iter(logged.map(|(node, it)| SlowRequest {
        at_unix_ms: it.at_unix_ms,
        duration_us: it.duration_us,
        node_id: node.into(),
        command: it.command,
        key: text(&it.key),
        level: it.level,
        caller: Caller::of(it.caller.as_ref()),
        waited_for: it.waited_for,
        error: it.error,
    }));
    rows.sort_by_key(|it| Reverse(it.at_unix_ms));
    rows
}

/// Adds like rows to the one with the most `load`, and sorts the sums by it.
fn merged<T>(
    mut rows: Vec<T>,
    load: fn(&T) -> f64,
    is_like: fn(&T, &T) -> bool,
    add: fn(&mut T, T),
) -> Vec<T> {
    let (busiest_first, mut sums) = (|a: &T, b: &T| load(b).total_cmp(&load(a)), Vec::new());
    rows.sort_by(busiest_first);
    for row in rows {
        match sums.iter_mut().find(|sum| is_like(sum, &row)) {
            Some(sum) => add(sum, row),
            None => sums.push(row),
        }
    }
    sums.sort_by(busiest_first);
    sums
}

/// Bytes that are not UTF-8 become `\xNN`.
fn text(bytes: &[u8]) -> String {
    bytes
        .utf8_chunks()
        .flat_map(|chunk| [chunk.valid().to_owned(), chunk.invalid().escape_ascii().to_string()])
        .collect()
}
