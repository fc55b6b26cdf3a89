//! Each check runs twice: drawn seeds break the careless shop, and not the careful one.

use super::{Database, Shop};
use shoal_client::Consistency;
use shoal_sim::{SimCluster, Simulation, fault::FaultKind};
use std::{error::Error, sync::Arc, time::Duration};

const THINK: Duration = Duration::from_millis(300);
const LAMPS: u64 = 30;

fn simulation() -> Simulation {
    Simulation::with_nodes(3).faults(FaultKind::ALL).seeds(1..=200)
}

/// Servers of the shop, each with a client of its own.
async fn shops<const N: usize>(cluster: &SimCluster, level: Consistency) -> [Shop; N] {
    let (database, mut shops) = (Database::default(), Vec::new());
    while shops.len() < N {
        shops.push(Shop::new(&cluster.client().await, level, database.clone()));
    }
    shops.try_into().ok().expect("there are so many")
}

/// Once one server has changed the price, no other shows the old one.
async fn change_prices(cluster: SimCluster, level: Consistency) -> Result<(), Box<dyn Error>> {
    let [office, storefront] = shops(&cluster, level).await;
    let mut price = 0;
    for new in 1..=10 {
        // Shrinking may leave out each step.
        if cluster.step("change").await {
            office.set_price(new).await.map_err(|error| error.to_string())?;
            price = new;
        }
        // A price that is read again and again gets into the cache.
        for _ in 0..4 {
            if cluster.step("read").await {
                let shown = storefront.price().await.map_err(|error| error.to_string())?;
                assert_eq!(shown, price, "a stale price");
            }
            cluster.sleep(THINK).await;
        }
    }
    Ok(())
}

/// Three servers together sell no more lamps than there are.
async fn sell_lamps(cluster: SimCluster, is_atomic: bool) -> Result<(), Box<dyn Error>> {
    let shops = shops::<3>(&cluster, Consistency::Quorum).await.map(Arc::new);
    while shops[0].set_stock(LAMPS).await.is_err() {
        cluster.sleep(THINK).await;
    }
    let sellers = shops.map(|shop| {
        tokio::spawn(async move {
            let mut sold = 0;
            loop {
                match if is_atomic { shop.sell().await } else { shop.sell_by_read_and_write().await } {
                    Ok(true) => sold += 1,
                    Ok(false) => return sold,
                    // The customer is told to try again.
                    Err(_) => {}
                }
                tokio::time::sleep(3 * THINK).await;
            }
        })
    });
    let mut sold = 0;
    for seller in sellers {
        sold += seller.await?;
    }
    assert!(sold <= LAMPS, "oversold: {sold} of {LAMPS} lamps");
    Ok(())
}

#[test]
#[should_panic(expected = "a stale price")]
fn prices_at_one() {
    simulation().run(async |cluster| change_prices(cluster, Consistency::One).await);
}

#[test]
fn prices_at_quorum() {
    simulation().run(async |cluster| change_prices(cluster, Consistency::Quorum).await);
}

#[test]
#[should_panic(expected = "oversold")]
fn sales_by_read_and_write() {
    simulation().run(async |cluster| sell_lamps(cluster, false).await);
}

#[test]
fn sales_by_an_atomic_operation() {
    simulation().run(async |cluster| sell_lamps(cluster, true).await);
}
