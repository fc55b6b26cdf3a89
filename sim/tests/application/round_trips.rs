//! What requests cost between nodes. Simulated time counts round trips exactly.

use shoal_client::Key;
use shoal_proto::types::Output;
use shoal_sim::{SimRedis, Simulation};
use std::time::Duration;
use tokio::time::Instant;

const ONE_WAY_MS: u64 = 10;

/// The replies to `commands` for each of so many `keys`, and the round trips beyond the client's own.
async fn count(redis: &SimRedis, node: usize, commands: &str, keys: usize) -> (Vec<Output>, u64) {
    let lines =
        (0..keys).flat_map(|key| commands.split(';').map(move |it| it.replace('#', &key.to_string())));
    let timeout = Duration::from_secs(10);
    redis.pipeline(node, &["PING".into()], timeout).await;
    let began = Instant::now();
    let replies = redis.pipeline(node, &Vec::from_iter(lines), timeout).await;
    (
        replies.into_iter().map(Result::unwrap).collect(),
        began.elapsed().as_millis() as u64 / (2 * ONE_WAY_MS) - 1,
    )
}

#[test]
fn pairs_on_one_key_stay_in_order_without_stopping_the_others() {
    Simulation::with_nodes(5).run(async |cluster| {
        let redis = SimRedis::new(cluster.clone());
        cluster.delay(ONE_WAY_MS..=ONE_WAY_MS).await;
        let pair = [Output::Status("OK".into()), Output::Integer(1)];
        for level in ["ONE", "QUORUM"] {
            let (replies, trips) =
                count(&redis, 0, &format!("CL {level} SET {level}# v;CL {level} EXPIRE {level}# 99"), 25)
                    .await;
            assert!(
                replies.chunks(2).all(|it| it == pair) && trips <= 4,
                "{trips} round trips for {replies:?}"
            );
            let (ttls, _) = count(&redis, 1, &format!("CL ALL TTL {level}#"), 25).await;
            assert!(ttls.iter().all(|it| matches!(it, Output::Integer(90..=99))), "{ttls:?}");
        }
        let (replies, _) = count(&redis, 0, "SET # v;EXPIRE # 99;SET # w;TTL #", 10).await;
        assert!(replies.chunks(4).all(|it| it[3] == Output::Integer(-1)), "{replies:?}");

        let owner = cluster.owners(&Key::new("{a}")?).into_iter().max().unwrap();
        let (replies, trips) = count(&redis, owner, "SET {a}# v;DEL {a}#", 4).await;
        assert!(replies.chunks(2).all(|it| it == pair) && trips <= 5, "{trips} round trips for {replies:?}");
        Ok(())
    });
}

#[test]
fn misses_ask_a_second_owner_only_where_other_nodes_write() {
    Simulation::with_nodes(3).seeds(1..=3).run(async |cluster| {
        let redis = SimRedis::new(cluster.clone());
        cluster.sleep(Duration::from_secs(2)).await;
        cluster.delay(ONE_WAY_MS..=ONE_WAY_MS).await;
        let trips_of_miss = async || {
            count(&redis, 0, "GET missing#", 2_100).await;
            count(&redis, 0, "GET missing#", 1).await.1
        };
        count(&redis, 0, "SET own# v", 20).await;
        assert_eq!(trips_of_miss().await, 0);
        count(&redis, 1, "SET foreign v", 1).await;
        assert_eq!(trips_of_miss().await, 1);
        Ok(())
    });
}
