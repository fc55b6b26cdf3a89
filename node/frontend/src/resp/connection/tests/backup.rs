//! A connection that sends `SHOAL.DUMP` goes on in the background.

use crate::resp::testing::{
    client::{Client, arrays},
    cluster::Cluster,
};

#[tokio::test]
async fn a_backup_gets_its_replies_in_order_and_does_not_count_as_a_client() {
    for replicas in [1, 3] {
        let cluster = Cluster::start(replicas, &[]).await;
        let requests = &cluster.first().coordinator().metrics().requests;
        let mut client = Client::connect_by(&cluster.frontend, 1 << 20);
        client.ask("CL QUORUM", "+OK\r\n").await;
        client.ask("SET key:150 v", "+OK\r\n").await;
        let dumps = String::from_iter((0..200).map(|number| format!("SHOAL.DUMP key:{number}\r\n")));
        client.send(&arrays(&format!("{dumps}GET key:150\r\nQUIT\r\n"))).await;

        let (found, missing) = ("*3\r\n+string\r\n$1\r\nv\r\n:0\r\n", "$-1\r\n");
        let expected = [&missing.repeat(150), found, &missing.repeat(49), "$1\r\nv\r\n+OK\r\n"].concat();
        assert_eq!(client.rest().await.0, expected);
        assert_eq!((requests.total(), requests.of_clients()), (202, 2));
    }
}
