//! The example of the release, which names every field of the configuration.

use shoal_membership::{
    Addresses, Env, Secrets, Seed,
    config::GossipConfig,
    env::{MemoryState, SystemClock},
};
use shoal_node::{
    Node, Sockets,
    config::{ClientGrants, ListenAddresses, NodeConfig, OnLoss},
    coordinator::{Expiry, RequestOptions},
};
use shoal_proto::types::{Consistency, Key, NodeId, Value};
use std::{sync::Arc, time::Duration};

#[tokio::test]
async fn an_embedded_node_serves_a_key() -> Result<(), Box<dyn std::error::Error>> {
    let anywhere = "127.0.0.1:0".parse()?;
    let gossip = std::net::UdpSocket::bind("127.0.0.1:0")?.local_addr()?;
    let config = NodeConfig {
        cluster: "example".into(),
        secrets: Secrets::new(["sixteen bytes or more"]),
        tls: None,
        credentials: Default::default(),
        node_id: NodeId::new("alone")?,
        seeds: vec![gossip.to_string()],
        zone: "default".into(),
        capacity: 100,
        listen: ListenAddresses { resp: anywhere, http: anywhere, grpc: anywhere, gossip, memcached: None },
        advertise: Addresses { gossip: gossip.to_string(), ..Addresses::default() },
        gossip: GossipConfig::local(),
        replicas: 1,
        vnodes: 64,
        read_consistency: Consistency::One,
        write_consistency: Consistency::One,
        request_timeout: Duration::from_secs(30),
        read_patience: Duration::from_millis(50),
        sampled_reads: 251,
        hint_window: shoal_node::limits::HINT_WINDOW,
        forget_after: shoal_node::limits::FORGET_AFTER,
        max_memory: 64 << 20,
        eviction_policy: Default::default(),
        rebuild_patience: Duration::from_secs(60),
        dead_node_grace: Duration::ZERO,
        leave_on_stop: Duration::ZERO,
        settle_step: Duration::from_secs(10),
        on_loss: OnLoss::Reset,
        clients: ClientGrants::default(),
        told: Vec::new(),
    };
    let state = Arc::new(MemoryState::default());
    let env = Env { clock: Arc::new(SystemClock::default()), seed: Seed(1), state, snapshot: None };
    let sockets = Sockets::bind(&config.listen).await?;
    let node = Node::start(config, env, sockets).await?;

    let ready = async {
        while !node.info().is_ready() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), ready).await?;
    let coordinator = node.coordinator();
    let (key, options) = (Key::new("greeting")?, RequestOptions::default());
    coordinator.set(key.clone(), Value::new("hello")?, Expiry::Never, &options).await?;
    let found = coordinator.get(key, &options).await?;
    assert_eq!(found.value, Some(Value::new("hello")?));
    node.shutdown().await;
    Ok(())
}
