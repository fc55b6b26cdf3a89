//! The public paths of this crate. The crates below `node/` have the code, and only what is named here is a stable API.

/// What a node tells of itself and its cluster.
pub mod admin {
    #[doc(hidden)]
    pub use shoal_node_base::admin::share_without_quorum;
    pub use shoal_node_base::admin::{
        ChangeProgress, ClusterInfo, ClusterStatus, DATABASES, HotKey, HotSpot, Keyspace, KeyspaceSize,
        NodeAddress, NodeReport, NodeStats, NodeStatus, PeerLink, RegionStatus, SingleSlotDatabase,
        SlotRange, StopRisk, TierStats, Topology, TopologyNode, WorkerStatus,
    };
}

/// Keeps the owners of each vnode equal.
pub mod anti_entropy {
    pub use shoal_node_replica::anti_entropy::AntiEntropy;
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_replica::anti_entropy::Settle;

    /// Whose turn a pass is, and what the owners' answers come to.
    pub mod decide {
        pub use shoal_node_replica::anti_entropy::decide::{Comparison, behind, compare, horizon, is_due};
    }

    /// What each owner lacks.
    pub mod mend {
        pub use shoal_node_replica::anti_entropy::mend::{Missing, Page, covered, missing};
    }
}

/// Who clients are, and what they may do.
pub mod auth {
    pub use shoal_node_base::auth::{
        Auth, Credential, Credentials, DEFAULT_USER, Digest, Duplicate, Identity, Presented, Scope,
        UnknownScope, presented,
    };
}

/// The settings with which a node starts.
pub mod config {
    pub use shoal_node_base::config::{
        ClientGrants, Endpoint, FailoverConfig, ListenAddresses, NodeConfig, OnLoss, unit_bytes,
    };
}

/// Serves requests on keys.
pub mod coordinator {
    pub use shoal_node_coordinator::{
        BatchedReads, Coordinator, CoordinatorConfig, CoordinatorError, ExistedReply, Expiry,
        ExpiryCondition, GetReply, Goal, GoalTracker, Hints, LeaseCommand, LeaseReply, LeaseState,
        LeaseTerms, Outcome, Plan, QueryReply, QuorumTracker, RequestOptions, Resolution, Set, SetReply,
        UnfinishedSet, ValueInfo, ValueMissing, ValueReader, Verdict, resolve,
    };
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_coordinator::{DigestReads, Look, Shown};
    #[doc(hidden)]
    pub use shoal_node_coordinator::{
        Explanation, FlushReply, Glob, Held, KeyFilter, MembersReply, NamespaceReply, OwnerCopy, ScanReply,
        ScanRequest, SlotReply,
    };
}

/// The verdict on a cluster, with its causes.
#[doc(hidden)]
pub mod diagnosis {
    #[doc(hidden)]
    pub use shoal_node_base::diagnosis::EXPIRES_SOON;
    pub use shoal_node_base::diagnosis::{Cause, Diagnosis, Facts, Node, names};

    /// Rates and percentiles of requests.
    pub mod traffic {
        pub use shoal_node_base::diagnosis::traffic::{Figures, Moment, Sum};
    }

    /// The messages of `diagnostics.proto`.
    pub mod wire {
        pub use shoal_node_base::diagnosis::wire::{
            BigKey, BusyCaller, Caller, DiagnoseResponse, HotKey, LoggedRequest, NodeTraffic, RequestCounts,
            TraceEvent, Traffic,
        };
    }
}

/// The protocols for clients.
pub mod frontend {
    pub use shoal_node_frontend::{
        Answered, Authorizer, Backend, Command, Dispatcher, Refusal, Reply, Waiting,
    };
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_frontend::{Door, Gate};

    /// The errors of each protocol.
    pub mod error_map {
        pub use shoal_node_frontend::error_map::{
            HttpError, Kind, http_error, memcached_error, memcached_status, resp_error,
        };
    }

    /// gRPC.
    pub mod grpc {
        #[expect(deprecated, reason = "programs of the first release use these names")]
        pub use shoal_node_frontend::grpc::GrpcDoor;
        pub use shoal_node_frontend::grpc::{GrpcFrontend, interceptor};
    }

    /// REST, health, metrics and the page.
    #[cfg(not(madsim))]
    pub mod http {
        pub use shoal_node_frontend::http::{router, serve};
    }

    /// The protocols of memcached.
    #[cfg(not(madsim))]
    pub mod memcached {
        #[expect(deprecated, reason = "programs of the first release use these names")]
        pub use shoal_node_frontend::memcached::MemcachedDoor;
        pub use shoal_node_frontend::memcached::{MemcachedFrontend, serve};
    }

    /// The connections of the gRPC frontend.
    #[cfg(not(madsim))]
    pub mod places {
        pub use shoal_node_frontend::places::{Placed, admit};
    }

    /// RESP2 and RESP3.
    pub mod resp {
        #[expect(deprecated, reason = "programs of the first release use these names")]
        pub use shoal_node_frontend::resp::RespDoor;
        pub use shoal_node_frontend::resp::{
            Backend, Ends, Output, Parsed, Parser, Protocol, ProtocolError, Request, RespCounters,
            RespFrontend, TooLarge, Tracker, Writer, serve,
        };
    }

    /// gRPC's health check and server reflection.
    #[cfg(not(madsim))]
    pub mod standard {
        pub use shoal_node_frontend::standard::mount;
    }
}

/// Which keys get most of the requests.
pub mod hot_keys {
    pub use shoal_node_base::hot_keys::HotKeys;
}

/// The bounds of a node.
pub mod limits {
    pub use shoal_node_base::limits::{
        ACCEPT_PAUSE, ACCEPTED_AHEAD, ACL_ARGUMENTS, ACL_BYTES, ACL_LOG_ENTRIES, ACL_WORD_BYTES,
        ATOMIC_BATCH, ATOMIC_BYTES, ATOMIC_KEY_BYTES, ATOMIC_KEYS, ATOMIC_QUEUE, ATOMIC_QUEUE_BYTES,
        AWAITED_KEYS, BACKLOG, BATCH_IN_FLIGHT, BATCH_KEYS, BATCH_VALUE_BYTES, BULK_BYTES, CLOCKS_ASKED,
        CROSS_SLOT_BYTES, CROSS_SLOT_READS, CROWDED_PAUSE, DBSIZE_COUNTED, DEFAULT_LEASE_MS, DIGEST_BYTES,
        DIGESTS, ELEMENT_WORK_BYTES, EXPLANATION_TIMEOUT, EXPLANATIONS, EXTRA_BURST, FLASH_SEGMENT_BYTES,
        FLOAT_BYTES, FLUSH_PAGE_BYTES, FLUSH_PAGE_ENTRIES, FLUSH_PATIENCE, FLUSHES, FORGET_AFTER,
        FORGET_AT_PRESSURE, FRESH_STREAM, GRPC_CLIENTS, GRPC_PING, GRPC_PONG, GRPC_SMALL_WRITE, GRPC_STREAMS,
        HANDSHAKE_PATIENCE, HANDSHAKES, HINT_BYTES_PER_TARGET, HINT_FAREWELL, HINT_MEMORY_DIVISOR,
        HINT_WINDOW, HINTS_IN_FLIGHT, HOT_COPY_BYTES, HOT_KEY_BYTES, HOT_KEY_SHOWN_BYTES, HOT_KEYS,
        HOT_KEYS_REPORTED, HOT_SPOTS, HTTP_BODY_PATIENCE, HTTP_BUFFER_BYTES, HTTP_CLIENTS, HTTP_ENTITY_TAGS,
        HTTP_FETCH_BYTES, HTTP_FETCH_TIMEOUT, HTTP_HEAD_BYTES, HTTP_HEAD_PATIENCE, HTTP_JSON_BYTES,
        HTTP_KEYS_JSON_BYTES, HTTP_LEFTOVER_BYTES, HTTP_LEFTOVER_PATIENCE, HTTP_LINGER, HTTP_LOCATION_BYTES,
        HTTP_SMALL_JSON_BYTES, HTTP_STALL, IMPORT_BATCH_BYTES, IMPORT_BATCH_PAUSE, IMPORT_COPIES,
        IMPORT_HEARTBEAT, IMPORT_RECONNECT_PATIENCE, IMPORT_REPLAYED_WORDS, IMPORT_SORTED_BYTES,
        IMPORT_STREAM_BYTES, IMPORT_TRACKED_KEYS, KEYS_AT_ONCE, KEYS_PATIENCE, KEYS_TOLD, KEYS_TOLD_BYTES,
        KUBERNETES_API_PATIENCE, LARGE_COMMAND_BYTES, LEASE_MS, LEASE_WAIT_MS, LEASE_WAITERS, LEASES,
        LIBRARIES, LOCK_MS, LOGGED_AGAIN, MAX_CLIENTS, MAX_MESSAGE_BYTES, MAX_TCP_KEEPALIVE,
        MEMCACHED_BUFFER_BYTES, MEMCACHED_LINE_BYTES, MIGRATION_DIAL, MIGRATION_EXAMPLES, MIGRATION_PATIENCE,
        MIGRATION_PIPELINE_BYTES, MIGRATION_REASONS, MIGRATION_REPLY_BYTES, MIGRATION_REPLY_DEPTH,
        MIGRATION_RETRY_PAUSE, MIN_MEMORY_BYTES, NEWS, NEWS_BYTES, OTHER_FILES, PEER_BATCH_BYTES,
        PEER_BATCH_OPS, PEER_CALLS, PEER_HANDSHAKE, PEER_QUEUE, PEER_QUEUE_BYTES, PIPELINE_BATCH_BYTES,
        PIPELINE_BATCH_OPS, PIPELINE_IN_FLIGHT, PIPELINE_LEAST_LEFT, PIPELINE_TRACKED_READS,
        PIPELINE_UNSENT_BYTES, PROGRAM_WORK_BYTES, PUBSUB_HEARTBEAT, PUBSUB_LEASE, PUBSUB_PATIENCE,
        PUBSUB_PATTERNS, PUBSUB_QUEUE_BYTES, QUICK_ARGUMENTS, QUICK_PAYLOAD_BYTES, QUOTA_LIMIT,
        QUOTA_REPORT_EVERY, QUOTA_REPORT_LIFE, QUOTAS, RATE_MS, RATE_UNITS, RDB_RECORD_BYTES,
        REBUILD_PAGE_BYTES, RECEIPT_BYTES, RECEIPT_OUTPUT_BYTES, REGION_ANSWER, REGION_BACKLOG_BYTES,
        REGION_BATCH_BYTES, REGION_BATCHES, REGION_CALLS, REGION_CLOCK_OFFSET, REGION_COMPARISONS,
        REGION_CONNECT, REGION_COPY_AGE, REGION_FETCHED_KEYS, REGION_OVERDUE_STEPS, REGION_REQUESTS,
        REGION_SAMPLE_USES, REGION_SILENCE, REGIONS, REPORT_LIFE, REPORT_TIMEOUT, REQUEST_TIMEOUT,
        RESP_AHEAD_BYTES, RESP_ANSWER_BYTES, RESP_ARGUMENTS, RESP_ASKERS, RESP_BATCH, RESP_CHUNK_BYTES,
        RESP_CLIENT_BYTES, RESP_CLIENTS, RESP_INLINE_BYTES, RESP_KEPT_BYTES, RESP_OUTPUT_BYTES, RESP_PIECES,
        RESP_QUEUED_BYTES, RESP_READ_BYTES, RESP_REQUEST_BYTES, RESP_SERIES, RESP_SHARED_BYTES,
        RESP_SKIPPED_BYTES, RESP_SLOTS_SEEN, RESP_SLOW_WEIGHT, RESP_STALL, RESP_STEP_BYTES, RESP_SWEEP,
        RESP_TRUSTED_CAPACITY, RESP_TURN_BYTES, RESP_UNREAD_BYTES, ROUND_ANSWER, ROUND_IN_FLIGHT,
        ROUND_MENDS, ROUND_PAGE, ROUND_VNODES, SAMPLED_READS, SAMPLES_AT_ONCE, SAMPLES_WAITING, SCAN_KEYS,
        SCAN_PAGE_BYTES, SCAN_PAGE_ENTRIES, SCAN_PAGES, SCAN_PATTERN_BYTES, SCAN_STEP_BYTES,
        SCAN_VNODE_ENTRIES, SCAN_VNODES, SCRIPT_BYTES, SCRIPT_DERIVED_KEYS, SCRIPT_HANDLES,
        SCRIPT_IDLE_BYTES, SCRIPT_LINE_BYTES, SCRIPT_MEMORY_BYTES, SCRIPT_NESTING, SCRIPT_SHARED_STEPS,
        SCRIPT_STEPS, SCRIPT_TIME_DIVISOR, SCRIPTS, SCRIPTS_COMPILED, SENT_RECEIPT_BYTES,
        SHARED_ROUND_WORK_BYTES, SHOWN_ARGUMENTS, SHOWN_BYTES, SHOWN_VALUE_BYTES, SLOW_COMMAND,
        SLOW_COMMANDS, SLOW_PROGRAMS, SLOW_SECONDS, SMALL_COLLECTION_BYTES, SPARE_FILES, STORE_SHARD_BYTES,
        STORE_SHARD_BYTES_MAX, STORE_SHARD_BYTES_MIN, STORE_SHARDS, SUBSCRIPTIONS_BYTES, TAG_BUCKET,
        TCP_KEEPALIVE, TOMBSTONE_LIFE, TOMBSTONE_SHARE, TRACKED_KEYS, TRACKED_PREFIXES, UNPATCHED_BYTES,
        UNPROVEN_ARGUMENT_BYTES, UNPROVEN_ARGUMENTS, UNPROVEN_INPUT_BYTES, UNPROVEN_PATIENCE,
        UNPROVEN_PEER_BYTES, UNPROVEN_PEERS, USUAL_RUN, WARM_UP_EXAMINED_BYTES, WARM_UP_SAMPLE, WATCHED_FOR,
        WRITE_BYTES, WRITES, WRITES_SAMPLED, WRONG_PASSWORD_PAUSE, WRONG_PASSWORDS,
    };
    #[doc(hidden)]
    pub use shoal_node_base::limits::{IMPORT_MOVES, IMPORT_PAYLOAD_BYTES, IMPORT_RENAMES};
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_base::limits::{MARKER_LIFE, MARKER_SHARE, REBUILD_SOURCES, ROUND_BYTES_PER_SECOND};
}

/// What a node counts.
pub mod metrics {
    pub use shoal_node_base::metrics::{
        Connections, Counters, Durations, Ending, Failure, Family, FrontendName, FrontendRefusals,
        FrontendRequests, HandshakeFailure, Histogram, Label, Labels, Metrics, Operation, Place, Refused,
        RegionDurations, Requests, SecuredFrontend, Tally, Value, resident_bytes,
    };
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_base::metrics::{DoorName, DoorRefusals, DoorRequests, SecuredDoor};

    /// The requests of each frontend.
    pub mod requests {
        #[expect(deprecated, reason = "programs of the first release use these names")]
        pub use shoal_node_base::metrics::requests::{DoorName, DoorRequests};
        pub use shoal_node_base::metrics::requests::{
            Failure, FrontendName, FrontendRequests, Operation, Requests, Tally,
        };
    }
}

/// Requests about the cluster or about many keys.
pub mod operations {
    pub use shoal_node_coordinator::operations::{
        Explainer, Explanation, FlushReply, Glob, Held, KeyFilter, Keyspaces, Members, MembersReply,
        NamespaceReply, Namespaces, Operations, OwnerCopy, RecoveryPlan, ScanReply, ScanRequest, Scanner,
        SlotReply, Slots,
    };
}

/// Fills a node that has restarted or joined.
pub mod rebuild {
    pub use shoal_node_replica::rebuild::{Answer, CoOwner, Decision, Rebuild, RebuildConfig, decide};
}

/// Replication between clusters.
pub mod region {
    pub use shoal_node_replica::region::{OnGap, RegionConfig};
}

/// This node's copy of the data, and its peers'.
pub mod replica {
    pub use shoal_node_replica::{
        Done, InboundLinks, Leases, LinkCounters, LinkCounts, LocalReplica, Outcomes, Peers, PeersConfig,
        PendingHints, Promises, Proof, ReplicaError, ReplicaRequest, ReplicaResult, ReplicaService, Replicas,
        Reporter, Trust, ValueInfo, ValueReader, VnodeStates, add_write, handshake,
    };
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_replica::{Look, Shown};

    /// Whether a request may be served here.
    pub mod stamp {
        pub use shoal_node_replica::local::stamp::{StampVerdict, check};
    }
}

/// Agreement on who owns what.
pub mod ring {
    pub use shoal_node_replica::ring::{
        AbsencePatience, Absences, EditError, Handovers, LearnError, RingAgent, RingEditor, RingLedger,
        RingSettings, tell,
    };
}

/// The settings that change while a node runs.
pub mod runtime_config {
    #[expect(deprecated, reason = "programs of the first release use these names")]
    pub use shoal_node_base::runtime_config::Live;
    pub use shoal_node_base::runtime_config::{RuntimeConfig, SetError};
}

/// Keeps the cluster's time.
pub mod timekeeper {
    pub use shoal_node_replica::timekeeper::Timekeeper;
}

/// Certificates and secured connections.
pub mod tls {
    #[doc(hidden)]
    pub use shoal_node_base::tls::Trust;
    pub use shoal_node_base::tls::{
        Client, Connector, Part, Pem, Stream, Tls, TlsError, fault, refusal, with_causes,
    };
}

/// The commands of atomic operations. Each is a function from arguments and a [`Workspace`](program::Workspace) to an output.
///
/// The crate `shoal-commands` has their code.
pub mod program {
    pub use shoal_commands::{
        Cell, Item, ProgramError, TimeLimit, Typed, Workspace, digest,
        dump::is_replayable,
        program::{call, is_slow},
    };

    /// Compare-and-set and compare-and-delete.
    pub mod compare {
        pub use shoal_commands::compare::{Expected, Swapped, delete, set};
    }

    /// An increment that gives a new counter its TTL in the same step.
    pub mod increment {
        pub use shoal_commands::increment::by;
    }

    /// Locks with fencing tokens.
    pub mod lock {
        pub use shoal_commands::lock::{acquire, release, renew};
    }

    /// The commands of memcached that read and write in one step.
    pub mod memcached {
        pub use shoal_commands::memcached::{After, Change, Edit, Edited, Mode};
    }

    /// Rate limits.
    pub mod rate_limit {
        pub use shoal_commands::rate_limit::{Admission, Demand, take};
    }

    /// A change of expiry as an atomic operation.
    pub mod touch {
        pub use shoal_commands::touch::{Touched, program, rank};
    }
}

/// The released names of RDB, the format of Redis's snapshots. The crate `shoal-commands` has the code.
#[doc(hidden)]
pub mod rdb {
    pub use shoal_commands::rdb::{
        Decoded, Format, RdbError, Reader, Record, Unsupported, Writer, check, from_payload,
        has_expiring_fields, instant, to_payload, verify,
    };
}

/// The memory of one node: keys and their newest known versions, bounded by bytes.
///
/// The crate [`shoal_store`] implements it and describes its design. This module names its public API.
pub mod store {
    #[doc(hidden)]
    pub use shoal_store::{Codec, FlashConfig, FlashDevice, FlashFile};
    pub use shoal_store::{
        Digest, EvictedFor, EvictionPolicy, Found, Listener, MemoryPolicy, PutOutcome, Refused, Seen, Store,
        StoreConfig, StoreStats, Watermarks, weight,
    };
}
