//! Requests beside values in doubt. No worker delivers doubts here, so each test stands in the moment after an owner's return.

use crate::{RequestOptions, testing::TestNode};
use shoal_node_replica::testing::{NOW, doubt_about, put_value};
use shoal_proto::types::{Consistency, Key, Output, Program, Vnode};
use std::sync::Arc;

/// Only `owner` holds the key, and the others keep a doubt about it.
async fn returned_with_sole_copy(owner: usize) -> (Vec<TestNode>, Key, Vnode) {
    let nodes = TestNode::cluster(3, 3).await;
    let (key, vnode) = put_value(&nodes[owner].replicas().local, "page");
    for keeper in (0..3).filter(|it| *it != owner).map(|it| &nodes[it].replicas().local) {
        keeper.keep_doubts(nodes[owner].id(), doubt_about(keeper, nodes[owner].id(), "*"));
    }
    (nodes, key, vnode)
}

fn shows(node: &TestNode, vnode: Vnode, key: &Key) -> bool {
    node.replicas().local.store.peek(vnode, key, NOW).is_some()
}

#[tokio::test]
async fn no_edit_builds_on_a_value_in_doubt_whoever_leads() {
    for owner in 0..3 {
        let (nodes, key, _) = returned_with_sole_copy(owner).await;
        let append = Arc::new(Program::on(key, "APPEND", ["x".into()]));
        let length = nodes[owner].coordinator().perform(append, None, &RequestOptions::default()).await;
        // The first owner leads. If it has the value, its round may fail.
        assert!(
            matches!(length, Ok(Output::Integer(1))) || (owner == 0 && length.is_err()),
            "{owner}: {length:?}"
        );
    }
}

#[tokio::test]
async fn a_read_repair_leaves_no_copy_of_a_value_in_doubt() {
    let (nodes, key, vnode) = returned_with_sole_copy(2).await;
    let options = RequestOptions { consistency: Some(Consistency::All), ..RequestOptions::default() };
    let read = nodes[2].coordinator().get(key.clone(), &options).await.unwrap();
    assert!(read.value.is_some() && !nodes[..2].iter().any(|node| shows(node, vnode, &key)));
}

#[tokio::test]
async fn a_read_at_one_looks_beyond_a_home_that_hides_the_value() {
    for holder in 1..3 {
        let nodes = TestNode::cluster(3, 3).await;
        let [(key, _), _] = [0, holder].map(|it| put_value(&nodes[it].replicas().local, "page"));
        let (home, id) = (&nodes[0].replicas().local, nodes[0].id());
        home.keep_doubts(id, doubt_about(home, id, "*"));
        for node in &nodes {
            let read = node.coordinator().get(key.clone(), &RequestOptions::default()).await;
            assert!(read.unwrap().value.is_some());
        }
    }
}
