//! Where atomic operations go, and under which numbers.

use crate::fake_cluster::{FakeCluster, config};
use crate::fake_node::{FakeNode, FakeState, Mood};
use shoal_client::{CallOptions, Client, ClientConfig, ClientError, Key};
use shoal_proto::wire::atomic::v1::{
    OperationNumber, PerformRequest, PerformResponse, atomic_server::Atomic, perform_request::Operation,
    perform_response::Answer,
};
use shoal_proto::{ERROR_DOMAIN, NUMBER_TOO_OLD};
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

#[tonic::async_trait]
impl Atomic for FakeNode {
    async fn perform(&self, request: Request<PerformRequest>) -> Result<Response<PerformResponse>, Status> {
        let PerformRequest { number, operation, .. } = request.into_inner();
        self.change(|seen| seen.numbers.push(number.clone()));
        match (self.mood(), number) {
            (Mood::Silent, _) => std::future::pending().await,
            (Mood::HangsUp, _) => Err(Status::unavailable("connection reset")),
            (Mood::RefusesTags, Some(number)) => {
                let maybe = [("maybe".to_owned(), (!number.first_attempt).to_string())];
                let details = ErrorDetails::with_error_info(NUMBER_TOO_OLD, ERROR_DOMAIN, maybe);
                Err(Status::with_error_details(Code::FailedPrecondition, "too old", details))
            }
            _ => Ok(Response::new(PerformResponse {
                clock_ms: 0,
                answer: operation.map(|it| self.change(|seen| apply(seen, it))),
            })),
        }
    }
}

fn apply(seen: &mut FakeState, operation: Operation) -> Answer {
    match operation {
        Operation::Lock(_) if seen.lock.is_some() => Answer::Token(0),
        Operation::Lock(_) => Answer::Token(*seen.lock.insert(seen.numbers.len() as u64)),
        Operation::Renew(renew) => Answer::Held(seen.lock == Some(renew.token)),
        Operation::Unlock(unlock) => {
            Answer::Held(seen.lock.take_if(|token| *token == unlock.token).is_some())
        }
        _ => Answer::Count(1),
    }
}

async fn count(client: &Client) -> Result<i64, ClientError> {
    client.increment(Key::new("k").unwrap(), 1, None, &CallOptions::default()).await
}

fn numbers(cluster: &FakeCluster) -> [Vec<Option<OperationNumber>>; 3] {
    cluster.nodes.each_ref().map(|node| node.seen(|seen| seen.numbers.clone()))
}

#[tokio::test]
async fn an_operation_goes_to_the_first_owner_of_any_zone_and_then_on_under_its_number() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect_to(2, ClientConfig { zone: Some("zone-2".into()), ..config() }).await;
    cluster.nodes[0].feel(Mood::Silent);
    cluster.nodes[1].feel(Mood::HangsUp);
    assert_eq!(count(&client).await, Ok(1));
    let first = numbers(&cluster)[0][0].clone().unwrap();
    assert!(first.first_attempt);
    let repeat = OperationNumber { first_attempt: false, ..first.clone() };
    assert_eq!(numbers(&cluster), [first, repeat.clone(), repeat].map(|number| vec![Some(number)]));
}

#[tokio::test]
async fn a_number_that_is_too_old_is_replaced_only_if_nothing_can_have_happened() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    cluster.feel(Mood::RefusesTags);
    assert_eq!(count(&client).await, Ok(1));
    cluster.nodes[0].feel(Mood::HangsUp);
    let error = count(&client).await.unwrap_err();
    assert!(error.maybe() && error.to_string().contains("too old"), "{error}");
}
