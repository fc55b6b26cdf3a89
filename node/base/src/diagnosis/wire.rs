//! The messages of `diagnostics.proto`. Reports of traffic and traces are only shown, so they have no checked types beside these.

pub use shoal_proto::wire::diagnostics::v1::{
    BigKey, BusyCaller, Caller, DiagnoseResponse, HotKey, LoggedRequest, NodeTraffic, RequestCounts,
    TraceEvent, Traffic,
};

use super::{Cause, Diagnosis};
use shoal_proto::wire::diagnostics::v1;

impl From<Diagnosis> for DiagnoseResponse {
    fn from(Diagnosis { verdict, summary, causes, failed_requests_ratio }: Diagnosis) -> Self {
        let cause = |Cause { kind, nodes, problem, remedy }| v1::Cause { kind, nodes, problem, remedy };
        Self {
            verdict,
            summary,
            causes: causes.into_iter().map(cause).collect(),
            failed_requests_ratio,
            ..Self::default()
        }
    }
}

impl From<DiagnoseResponse> for Diagnosis {
    fn from(
        DiagnoseResponse { verdict, summary, causes, failed_requests_ratio, .. }: DiagnoseResponse,
    ) -> Self {
        let cause = |v1::Cause { kind, nodes, problem, remedy }| Cause { kind, nodes, problem, remedy };
        Self { verdict, summary, causes: causes.into_iter().map(cause).collect(), failed_requests_ratio }
    }
}
