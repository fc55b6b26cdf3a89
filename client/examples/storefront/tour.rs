//! What two servers must agree on. Tests run this on real nodes and in the simulation.

use super::cache::{Result, Shop};
use super::database::Product;

/// Nobody has used the product `id` yet, which is one of 1 to 8.
pub(super) async fn run([one, other]: &[Shop; 2], id: u64) -> Result<()> {
    let priced = |cents| Some(Product { cents });
    assert_eq!(one.product(id).await?.cents, 100 * id);
    assert_eq!(other.products(&[9, id, 404]).await?, [priced(900), priced(100 * id), None]);
    assert!(one.product(404).await.is_err());

    tokio::try_join!(one.mark_down(id), other.mark_down(id))?;
    assert_eq!(one.product(id).await?.cents, 25 * id, "both have halved the price");

    let (first, second) = tokio::try_join!(one.like(id), other.like(id))?;
    assert_eq!(first + second, 1 + 2);

    let user = format!("buyer of {id}");
    let token = one.save_cart(&user, &vec![id], b"").await?;
    let token = other.save_cart(&user, &vec![id, 9], &token).await?;
    assert_eq!(one.cart(&user, &token).await?, Some(vec![id, 9]));
    Ok(())
}
