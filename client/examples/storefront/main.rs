//! A small web service with cache-aside, a batch, a counter, a lock and a session.
//!
//! ```sh
//! cargo run -p shoal-client --example storefront -- shoal://127.0.0.1 127.0.0.1:3000
//! curl 127.0.0.1:3000/product/1 127.0.0.1:3000/products/1,2,3
//! curl -X POST 127.0.0.1:3000/product/1/like 127.0.0.1:3000/product/1/mark-down
//! TOKEN=$(curl -X PUT --json '[1, 2]' 127.0.0.1:3000/cart/ann)
//! curl -H "Session: $TOKEN" 127.0.0.1:3000/cart/ann
//! ```

mod cache;
mod database;

use axum::extract::{Json, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{Router, get, post};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use database::{Database, Product};
use shoal_client::{Cache, InvalidSession};
use std::{error::Error, io, sync::Arc};

type Shop = State<Arc<cache::Shop>>;
type Failure = (StatusCode, String);

#[tokio::main]
async fn main() -> cache::Result<()> {
    let [_, url, address] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: storefront URL_OF_SHOAL ADDRESS".into());
    };
    let shop = cache::Shop::new(Cache::open(url).await?, Database::new().into());
    let routes = Router::new()
        .route(
            "/product/{id}",
            get(async |shop: Shop, Path(id)| shop.product(id).await.map(Json).map_err(failure)),
        )
        .route(
            "/product/{id}/like",
            post(async |shop: Shop, Path(id)| shop.like(id).await.map(Json).map_err(failure)),
        )
        .route(
            "/product/{id}/mark-down",
            post(async |shop: Shop, Path(id)| shop.mark_down(id).await.map_err(failure)),
        )
        .route("/products/{ids}", get(products))
        .route("/cart/{user}", get(cart).put(save_cart));
    Ok(axum::serve(tokio::net::TcpListener::bind(address).await?, routes.with_state(shop.into())).await?)
}

async fn products(shop: Shop, ids: Path<String>) -> Result<Json<Vec<Option<Product>>>, Failure> {
    let ids: Vec<u64> = ids.split(',').map(str::parse).collect::<Result<_, _>>().map_err(bad_request)?;
    shop.products(&ids).await.map(Json).map_err(failure)
}

async fn cart(shop: Shop, user: Path<String>, headers: HeaderMap) -> Result<Json<Vec<u64>>, Failure> {
    Ok(Json(shop.cart(&user, &session(&headers)?).await.map_err(failure)?.unwrap_or_default()))
}

async fn save_cart(
    shop: Shop,
    user: Path<String>,
    headers: HeaderMap,
    cart: Json<Vec<u64>>,
) -> Result<String, Failure> {
    Ok(BASE64.encode(shop.save_cart(&user, &cart, &session(&headers)?).await.map_err(failure)?))
}

fn session(headers: &HeaderMap) -> Result<Vec<u8>, Failure> {
    headers.get("session").map_or(Ok(Vec::new()), |token| BASE64.decode(token)).map_err(bad_request)
}

fn bad_request(error: impl Error) -> Failure {
    (StatusCode::BAD_REQUEST, error.to_string())
}

fn failure(error: Box<dyn Error + Send + Sync>) -> Failure {
    let of_database =
        error.downcast_ref().or_else(|| error.downcast_ref::<shoal_client::Error<io::Error>>()?.loader());
    let status = match of_database.map(io::Error::kind) {
        Some(io::ErrorKind::NotFound) => StatusCode::NOT_FOUND,
        _ if error.is::<InvalidSession>() => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, error.to_string())
}
