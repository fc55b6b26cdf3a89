//! An HTTP server that holds nothing and always answers the same value. `benches/peers.sh` measures how far a node is from that.

use axum::{Router, extract, routing};
use clap::Parser;
use std::net::SocketAddr;
use tokio::net::TcpListener;

const VALUE: [u8; 100] = [b'x'; 100];

#[derive(Parser)]
struct Options {
    /// Where GET /cache/{key} is answered
    #[arg(long)]
    http: SocketAddr,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Some(options) = shoal_benches::addressed::<Options>() else { return Ok(()) };
    let route = |_: extract::Path<String>| async { VALUE };
    let page = Router::new().route("/cache/{key}", routing::get(route));
    Ok(axum::serve(TcpListener::bind(options.http).await?, page).await?)
}
