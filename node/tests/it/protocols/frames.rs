//! Pipelines in frames.

use crate::{
    security::auth::{APP, guarded},
    support::{
        certificates::Authority,
        cluster::{TestCluster, eventually, patient},
    },
};
use futures::{SinkExt as _, StreamExt as _};
use shoal_client::{Cache, Client, ClientConfig};
use shoal_proto::{
    frames::{FrameDecoder, FrameEncoder, PREFACE},
    wire::kv::v1::{
        GetRequest, Operation, PipelineRequest, PipelineResponse, operation::Op, operation_result,
    },
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_util::codec::{FramedRead, FramedWrite};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_need_the_credentials_of_grpc_and_end_at_garbage() {
    let cluster = TestCluster::start_with(1, guarded).await;
    for (header, is_let_in) in
        [(String::new(), false), ("Bearer wrong".into(), false), (format!("Bearer {APP}"), true)]
    {
        let (mut reader, mut writer) =
            TcpStream::connect(cluster.nodes[0].config.listen.grpc).await.unwrap().into_split();
        writer.write_all(PREFACE).await.unwrap();
        let mut writer = FramedWrite::new(writer, FrameEncoder);
        writer.send(header).await.unwrap();
        assert_eq!(reader.read_exact(&mut [0; PREFACE.len()]).await.is_ok(), is_let_in);
        if is_let_in {
            let mut reader = FramedRead::new(reader, FrameDecoder::<PipelineResponse>::new(1_024));
            let operations = vec![Operation { id: 7, op: Some(Op::Get(GetRequest::default())) }];
            writer.send(PipelineRequest { operations, sent_ms: 0 }).await.unwrap();
            writer.get_mut().write_all(&[0xff; 4]).await.unwrap();
            let result = reader.next().await.unwrap().unwrap().results.remove(0);
            assert!(matches!((result.id, result.result), (7, Some(operation_result::Result::Get(_)))));
            assert!(reader.next().await.is_none());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_sends_frames_of_any_size_inside_tls() {
    let authority = Authority::new("frames");
    let cluster = TestCluster::start_with(1, |config| config.tls = authority.tls()).await;
    let config = ClientConfig { tls: Some(authority.trusted()), ..patient() };
    let cache = Cache::from(
        Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], config).await.unwrap(),
    );
    for len in [0, 8 << 20, 1] {
        cache.set("k", vec![7_u8; len]).await.unwrap();
        assert!(cache.get("k").await.unwrap().unwrap() == vec![7; len]);
    }
    let handshakes = || cluster.metric(0, r#"shoal_tls_handshakes_total{door="grpc"}"#);
    eventually("the topology, gRPC and frames have a connection each", async || handshakes() >= 3).await;
}
