//! The table of `docs/reference/LIMITS.md`: a node refuses what exceeds a figure, and names it.

use crate::support::cluster::{PATIENCE, TestCluster};
use redis::{Value, aio::MultiplexedConnection};
use shoal_node::limits::RESP_ARGUMENTS;
use shoal_proto::types::{MAX_COLLECTION_BYTES, MAX_MEMBERS, MAX_REPLICAS, MAX_VALUE_BYTES};

type Request = Vec<Vec<u8>>;

/// Each row with its figure, as it is written and as a number.
fn rows() -> Vec<(&'static str, &'static str, usize)> {
    let lines = include_str!("../../../../docs/reference/LIMITS.md")
        .lines()
        .take_while(|line| !line.starts_with("## Large clusters"))
        .filter(|line| line.starts_with("| "))
        .skip(1);
    let row = |line: &'static str| {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let (number, unit) = cells[2].split_once(' ').unwrap_or((cells[2], ""));
        let shift = 10 * ["", "KiB", "MiB"].iter().position(|it| *it == unit).unwrap();
        (cells[1], cells[2], number.replace(',', "").parse::<usize>().unwrap() << shift)
    };
    lines.map(row).collect()
}

fn request(line: &str, more: impl IntoIterator<Item = Vec<u8>>) -> Request {
    line.split(' ').map(Vec::from).chain(more).collect()
}

/// The requests that exceed the `limit` of a row, or else the constant of a limit that would take too long to reach.
fn beyond(row: &str, limit: usize) -> Result<Vec<Request>, usize> {
    let keys = |tag: &'static str| (0..=limit).map(move |number| format!("{tag}{number}").into_bytes());
    let (bytes, values) = (|len| vec![b'-'; len], limit / MAX_VALUE_BYTES + 1);
    let largest = || vec![bytes(MAX_VALUE_BYTES); values];
    Ok(match row {
        "Key" => vec![request("GET", [bytes(limit + 1)])],
        "String" => vec![request("SET new", [bytes(limit + 1)])],
        "Bytes of a command" => vec![request("RPUSH new", largest())],
        "Commands queued by `MULTI`" => {
            let sets = largest().into_iter().map(|value| request("SET new", [value]));
            [request("MULTI", [])].into_iter().chain(sets).chain([request("DISCARD", [])]).collect()
        }
        "Values in a reply" => vec![request("MGET", vec![b"largest".to_vec(); values])],
        "Pattern" => vec![request("KEYS", [bytes(limit + 1)])],
        "Keys of an atomic operation" => vec![request(&format!("EVAL return {}", limit + 1), keys("{a}"))],
        "Bytes of an atomic operation" => vec![request("RPUSH new", [bytes(limit / 2), bytes(limit / 2)])],
        "Work of an atomic operation" => {
            vec![request("BITOP OR {largest}new", vec![b"largest".to_vec(); values])]
        }
        "Keys of a blocking command" => vec![request("BRPOP", keys("{a}").chain([b"1".to_vec()]))],
        "Keys of `WATCH`" => vec![request("WATCH", keys("{a}"))],
        "Keys of a command on several slots" => vec![request("SUNIONSTORE new", keys("k"))],
        "Values of a command on several slots" => {
            let sets = Vec::from_iter(keys("set").take(values));
            let fill = sets.iter().map(|set| request("SADD", [set.clone(), bytes(MAX_VALUE_BYTES - 100)]));
            fill.chain([request("SUNIONSTORE new", sets.clone()), request("DEL", sets.clone())]).collect()
        }
        "Script or library" => vec![request("EVAL", [bytes(limit + 1), b"0".to_vec()])],
        "Name of a connection or its library" => vec![request("CLIENT SETNAME", [bytes(limit + 1)])],
        "Collection" => return Err(MAX_COLLECTION_BYTES),
        "Arguments of a command" => return Err(RESP_ARGUMENTS),
        "Members" => return Err(MAX_MEMBERS),
        "Owners of a key" => return Err(MAX_REPLICAS),
        _ => panic!("nothing checks the row {row}"),
    })
}

/// The errors among the replies.
async fn refusals(client: &mut MultiplexedConnection, requests: Vec<Request>) -> Vec<String> {
    let mut errors = Vec::new();
    for request in requests {
        if let Value::ServerError(error) =
            client.send_packed_command(redis::Cmd::new().arg(request)).await.unwrap()
        {
            errors.push(error.details().unwrap().to_owned());
        }
    }
    errors
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_exceeds_a_limit_of_the_manual_is_refused_by_name_and_changes_nothing() {
    let cluster = TestCluster::start_with(1, |config| {
        (config.request_timeout, config.max_memory) = (PATIENCE, 1 << 30);
    })
    .await;
    let client = &mut cluster.connect(0).await;
    assert_eq!(refusals(client, vec![request("SET largest", [vec![b'-'; MAX_VALUE_BYTES]])]).await, [""; 0]);
    assert!(rows().len() >= 18);
    for (row, figure, limit) in rows() {
        match beyond(row, limit) {
            Err(constant) => assert_eq!(limit, constant, "{row}"),
            Ok(requests) => {
                let refusals = refusals(client, requests).await;
                let names_it = |why: &String| why.contains(figure) || why.contains(&limit.to_string());
                assert!(refusals.first().is_some_and(names_it), "{row}: {refusals:?}");
            }
        }
    }
    assert_eq!(crate::protocols::databases::ask(client, "KEYS *").await, "[largest]");
}
