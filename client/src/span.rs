//! The `tracing` span of a call, with OpenTelemetry's names for databases. It holds neither key nor value.

use crate::ClientError;
use shoal_proto::types::Keyspace;
use shoal_proto::wire::kv::v1 as kv;
use tracing::field::Empty;

/// Follows one call. While nobody subscribes, it only counts the attempts.
pub(crate) struct CallSpan {
    span: tracing::Span,
    attempts: u32,
    /// The node that has answered last, or else the one that was asked last.
    node: String,
    outcome: &'static str,
}

impl CallSpan {
    /// `level` is as on the wire.
    pub(crate) fn begin(operation: &str, keyspace: Keyspace, level: i32) -> Self {
        let span = tracing::debug_span!(
            target: "shoal_client::spans",
            "shoal",
            otel.name = operation,
            otel.kind = "client",
            otel.status_code = Empty,
            db.system.name = "shoal",
            db.operation.name = operation,
            db.namespace = %keyspace.index(),
            db.response.status_code = Empty,
            server.address = Empty,
            server.port = Empty,
            "error.type" = Empty,
            shoal.consistency.level = kv::Consistency::level(level).ok().flatten().map(|level| level.name()),
            shoal.attempts = Empty,
            shoal.outcome = Empty,
        );
        Self { span, attempts: 0, node: String::new(), outcome: "cancelled" }
    }

    pub(crate) fn attempt(&mut self, address: &str) {
        self.attempts += 1;
        self.node(address);
    }

    pub(crate) fn node(&mut self, address: &str) {
        if !self.span.is_disabled() {
            address.clone_into(&mut self.node);
        }
    }

    /// The call was answered with an error that has this code.
    pub(crate) fn error_reply(&self, code: &str) {
        self.span
            .record("otel.status_code", "error")
            .record("error.type", code)
            .record("db.response.status_code", code);
    }

    pub(crate) fn end(mut self, outcome: Result<&'static str, &ClientError>) {
        self.outcome = outcome.unwrap_or_else(|error| {
            self.span.record("otel.status_code", "error").record("error.type", kind(error));
            if error.maybe() { "unknown" } else { "failed" }
        });
    }
}

/// Each field is recorded once, because subscribers that print spans would repeat it.
impl Drop for CallSpan {
    fn drop(&mut self) {
        self.span.record("shoal.outcome", self.outcome);
        if let Some((host, port)) = self.node.rsplit_once(':') {
            self.span.record("server.address", host.trim_matches(['[', ']']));
            self.span.record("server.port", port.parse::<i64>().ok());
            self.span.record("shoal.attempts", i64::from(self.attempts));
        }
    }
}

fn kind(error: &ClientError) -> &'static str {
    match error {
        ClientError::Connect { .. } => "connect",
        ClientError::Unauthenticated { .. } => "unauthenticated",
        ClientError::PermissionDenied { .. } => "permission_denied",
        ClientError::Unavailable { .. } => "unavailable",
        ClientError::Timeout { .. } => "timeout",
        ClientError::Overloaded { .. } => "overloaded",
        ClientError::NotReady { .. } => "not_ready",
        ClientError::TagAhead { .. } => "tag_ahead",
        ClientError::SessionUnmet { .. } => "session_unmet",
        ClientError::TagUnusable { .. } => "tag_unusable",
        ClientError::TagFlushed { .. } => "tag_flushed",
        ClientError::TagTooOld { .. } => "tag_too_old",
        ClientError::OutOfMemory { .. } => "out_of_memory",
        ClientError::Invalid { .. } => "invalid",
        ClientError::Disconnected { .. } => "disconnected",
        ClientError::Protocol { .. } => "protocol",
    }
}
