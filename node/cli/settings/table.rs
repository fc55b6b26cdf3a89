//! Every setting, once, under its heading in the help: its help, name, type and default, what the help calls its value, and the field that it fills.

use super::{
    declare::{Derived, Setting, settings},
    regions::{Prefixes, RegionList},
    text::{Reader, Text},
    units::{ByteSize, HostName, HostPort, LogFilter, LogFormat, Name, PipelineOrder},
};
use shoal_membership::config::GossipConfig;
use shoal_node::{
    config::{ClientGrants, ListenAddresses, NodeConfig, OnLoss},
    limits,
    rdb::Format,
    region::OnGap,
    store::{Codec, MemoryPolicy},
};
use shoal_proto::types::{Consistency, Database, EventClasses, NodeId};
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// The row of the setting with this name.
pub(crate) fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

settings! {
    ["Membership"]
    /// Name of the cluster; nodes of different names do not talk
    cluster: Name = "shoal", "NAME" => node.cluster;

    ["Security"]
    /// File with the cluster secret (or set SHOAL_SECRET); without one gRPC and gossip stay on loopback
    secret_file: Option<PathBuf> = "", "FILE";
    /// File with the password of clients that name no user (or set SHOAL_PASSWORD)
    password_file: Option<PathBuf> = "", "FILE";
    /// File with named tokens of clients, a line each: name, read or write, secret
    tokens_file: Option<PathBuf> = "", "FILE";
    /// Allow listening beyond loopback without a password or tokens
    insecure_bind: bool = "false", "BOOL";
    /// PEM file with the node's certificate chain; all TCP ports then require TLS
    tls_cert_file: Option<PathBuf> = "", "FILE";
    /// PEM file with the private key of the certificate
    tls_key_file: Option<PathBuf> = "", "FILE";
    /// PEM file with the CAs that must have signed the certificates of peers
    tls_ca_file: Option<PathBuf> = "", "FILE";
    /// PEM file with CAs: whoever connects, peers too, must show a certificate that one of them signed
    tls_client_ca_file: Option<PathBuf> = "", "FILE";
    /// Name that the certificates of peers must hold [default: the host that is dialled]
    tls_peer_name: Option<HostName> = "", "NAME";

    ["Membership"]
    /// Gossip addresses of the first members; a node that is not among them is a gateway
    seed: Vec<HostPort> = "", "HOST:PORT,...";
    /// Number of founding members, if the name of a seed resolves to several [default: as DNS answers]
    first_members: Option<usize> = "", "N";
    /// Found a cluster of this node alone, instead of naming seeds
    bootstrap: bool = "false", "BOOL";
    /// Name of the node, kept across restarts [default: the advertised gossip address]
    node_id: Option<NodeId> = "", "ID";
    /// Failure domain; copies of a key are spread over zones
    zone: Name = "default", "ZONE" => node.zone;
    /// Share of the data relative to other nodes
    capacity: u32 = "100", "SHARE" => node.capacity;

    ["Storage"]
    /// Where the node keeps its identity [default: shoal-state/NODE_ID]
    state_dir: Option<PathBuf> = "", "DIR";
    /// Where a stopping node writes a snapshot for its next start; without one it starts empty
    snapshot_dir: Option<PathBuf> = "", "DIR";

    ["Network"]
    /// Listen here for RESP (Redis) clients
    resp: SocketAddr = "127.0.0.1:7379", "ADDR" => listen.resp;
    /// Listen here for HTTP: REST, the cluster page, health and metrics
    http: SocketAddr = "127.0.0.1:7380", "ADDR" => listen.http;
    /// Listen here for gRPC: peers and clients
    grpc: SocketAddr = "127.0.0.1:7381", "ADDR" => listen.grpc;
    /// Listen here for gossip (UDP)
    gossip: SocketAddr = "127.0.0.1:7382", "ADDR" => listen.gossip;
    /// Listen here for memcached clients, such as 127.0.0.1:11211 [default: nowhere]
    memcached: Option<SocketAddr> = "", "ADDR" => listen.memcached;
    /// Listen here for Redis Sentinel clients, such as 127.0.0.1:26379 [default: nowhere]
    sentinel: Option<SocketAddr> = "", "ADDR";
    /// Names of masters that Sentinel lists, besides db0 to db15
    sentinel_names: Vec<Name> = "mymaster", "NAME,...";
    /// Listen here for RESP as one Redis server, not a cluster; Sentinel sends clients here [default: its port + 1000]
    standalone: Option<SocketAddr> = "", "ADDR";
    /// Listen on this port of RESP's host for Redis clients in cluster mode, such as 17379; no others may use it [default: none]
    cluster_port: Option<u16> = "", "PORT";
    /// Batch the system calls of clients' sockets through io_uring, where the system allows it
    io_uring: bool = "true", "BOOL";
    /// Where clients reach RESP [default: the listen address]
    advertise_resp: Option<HostPort> = "", "HOST:PORT";
    /// Where clients reach Sentinel [default: the listen address]
    advertise_sentinel: Option<HostPort> = "", "HOST:PORT";
    /// Where clients reach the standalone port [default: the listen address]
    advertise_standalone: Option<HostPort> = "", "HOST:PORT";
    /// Where others reach HTTP [default: the listen address]
    advertise_http: Option<HostPort> = "", "HOST:PORT";
    /// Where peers and clients reach gRPC [default: the listen address]
    advertise_grpc: Option<HostPort> = "", "HOST:PORT";
    /// Where peers reach gossip, an IP address [default: the listen address]
    advertise_gossip: Option<SocketAddr> = "", "ADDR";

    ["Replication"]
    /// Owners of each key, when this node founds a cluster
    replicas: usize = "3", "N" => node.replicas;
    /// Vnodes, a power of two, when this node founds a cluster
    vnodes: u16 = "1024", "V" => node.vnodes;
    /// Databases that behave as one Redis server, when this node founds a cluster
    single_slot_databases: Vec<Database> = "", "N,...";
    /// Default consistency level of reads
    read_consistency: Consistency = "ONE", "LEVEL" => node.read_consistency;
    /// Default consistency level of writes
    write_consistency: Consistency = "ONE", "LEVEL" => node.write_consistency;
    /// Default timeout of a request
    request_timeout: Duration = "1s", "TIME" => node.request_timeout;
    /// The longest that a read waits for an owner before it asks another
    read_patience: Duration = "50ms", "TIME" => node.read_patience;
    /// One read in N that one owner answered is compared with the others afterwards; 0 compares none
    sampled_reads: u32 = "251", "N" => node.sampled_reads;

    ["Hot keys and leases"]
    /// Reads at ONE per second, over the cluster, from which short-lived copies serve a key; 0 is never
    hot_key_rate: u32 = "1000", "N";
    /// How long other nodes and clients may keep the value of a hot key
    hot_copy: Duration = "100ms", "TIME";

    ["Storage"]
    /// Memory for entries, index and tombstones; beyond it entries are evicted. Under a cgroup limit, the default fits that
    max_memory: ByteSize = "1GiB", "SIZE" => node.max_memory;
    /// What is evicted when memory is full: wtinylfu, s3fifo, lru, lfu; the same after volatile-, which spares keys without expiry; volatile-ttl, volatile-random, allkeys-random; or noeviction, which refuses writes
    eviction_policy: MemoryPolicy = "wtinylfu", "POLICY" => node.eviction_policy;
    /// Compress strings from 1 KiB as they turn cold; a namespace may have its own codec
    compression: Codec = "off", "off|lz4|zstd";
    /// Where strings from 512 B go that memory evicts, encrypted [default: nowhere]
    flash_dir: Option<PathBuf> = "", "DIR";
    /// Space that they take there
    flash_size: Option<ByteSize> = "", "SIZE";
    /// The most that is written there per second [default: flash_size at once, then 24MiB]
    flash_write_rate: Option<ByteSize> = "", "SIZE";

    ["Hot keys and leases"]
    /// Leases that this node has out at once, which bounds the loads on the source; 0 is no limit
    source_loads: u32 = "0", "N";

    ["Redis clients"]
    /// RESP connections served at once; further ones are told so and closed
    max_clients: usize = "10000", "N" => clients.max_clients;
    /// Close RESP connections without a command for so long; 0s is never
    idle_timeout: Duration = "0s", "TIME" => clients.idle_timeout;
    /// Send TCP keepalives to RESP clients that are idle for so long; 0s is never
    tcp_keepalive: Duration = "5m", "TIME" => clients.tcp_keepalive;
    /// Close a RESP connection whose client leaves more of its replies unread; 0 is no limit
    output_limit: ByteSize = "128MiB", "SIZE" => clients.output_limit;
    /// Requests and replies held for all clients; beyond it the largest RESP clients are closed; 0 is no limit
    client_memory: ByteSize = "256MiB", "SIZE" => clients.client_memory;
    /// Keyspace events that the whole cluster publishes, in Redis's letters, such as Egx [default: none]
    notify_keyspace_events: EventClasses = "", "LETTERS";
    /// PUBLISH and PUBSUB count the subscribers of all nodes on the RESP port too, as on the standalone port
    cluster_pubsub: bool = "false", "BOOL";
    /// The RESP port counts, lists and announces only the slots of this node, as a master of Redis Cluster does
    cluster_strict: bool = "false", "BOOL";
    /// Return an element to its list if the node of its BLPOP, BRPOP or BLMPOP dies; it may then be delivered twice
    redeliver_pops: bool = "false", "BOOL";
    /// Keep order among all pipelined commands of a RESP connection, or only among those of one hash slot
    pipeline_order: PipelineOrder = "connection", "connection|slot";
    /// How DUMP writes hashes with expiring fields: for valkey 9, for redis 7.4, or portable, which drops their expiries
    dump_format: Format = "valkey", "FORMAT";
    /// Allow DEBUG SLEEP, which pauses all RESP clients of the node
    debug_sleep: bool = "false", "BOOL" => clients.debug_sleep;
    /// Redirect a few reads of cluster clients when nodes come or go, so that they learn of it
    cluster_redirects: bool = "true", "BOOL";
    /// Tell clients that ask for it of another node's address before this one stops, and of nodes that come or go
    maint_notifications: bool = "true", "BOOL";

    ["Failures and repair"]
    /// While cut off from most members, be not ready and close all RESP connections, not only those from Sentinel
    close_when_cut_off: bool = "false", "BOOL";
    /// When too few owners still hold a vnode: go on with what survives, or stop serving it
    on_loss: OnLoss = "reset", "reset|stop" => node.on_loss;
    /// How long a restarted node waits for enough owners to rebuild from
    rebuild_patience: Duration = "1m", "TIME" => node.rebuild_patience;
    /// Members that are dead for so long are removed if others can take their place; 0s is never
    dead_node_grace: Duration = "15m", "TIME" => node.dead_node_grace;
    /// Remove them even if only they hold acknowledged writes; a partitioned minority then serves QUORUM for 5 s only
    accept_loss: bool = "false", "BOOL";
    /// How long a node that is told to stop may take to hand over and leave; with 0s it stays a member
    leave_on_stop: Duration = "0s", "TIME" => node.leave_on_stop;
    /// Interval of anti-entropy; the same for all nodes
    settle_step: Duration = "10s", "TIME" => node.settle_step;

    ["Regions"]
    /// Name of this cluster among its regions
    region: Option<Name> = "", "NAME";
    /// The other regions, with gRPC addresses of their nodes; repeat a name for more addresses
    regions: RegionList = "", "NAME=HOST:PORT,...";
    /// File with the secret that all regions share (or set SHOAL_REGION_SECRET)
    region_secret_file: Option<PathBuf> = "", "FILE";
    /// What this node fetches from other regions per second to catch up
    region_rate: ByteSize = "10MiB", "SIZE";
    /// When another region has dropped deletions: evict what it does not hold, or keep everything
    region_gap: OnGap = "forget", "forget|keep";
    /// Prefixes of keys whose writes only invalidate them in other regions
    region_invalidate: Prefixes = "", "PREFIX,...";

    ["Gossip"]
    /// Time between rounds of gossip; a death is noticed after about six
    gossip_interval: Duration = "500ms", "TIME" => gossip.interval;
    /// Suspicion at which a silent node counts as dead
    gossip_phi: f64 = "8", "PHI" => gossip.phi;
    /// How long gossip remembers dead nodes
    gossip_grace: Duration = "15m", "TIME" => gossip.grace;

    ["Logging"]
    /// What to log: error, warn, info, debug, trace, or a filter such as warn,shoal_node=debug
    log: LogFilter = "info", "LEVEL";
    /// Write the log as text, or as one JSON object a line
    log_format: LogFormat = "text", "text|json";
}
