//! What a request still carries once it is answered: refusals mostly, which have not read its body.
//!
//! A connection takes the next request where this one ends. What is left is read if it is little and comes soon. Else the
//! answer says that the connection closes, and what the client goes on sending is read for a while: it would not get to
//! see the answer if it were cut off (RFC 9112, section 9.6).

use axum::{
    Router,
    body::HttpBody,
    http::{HeaderValue, Request, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http_body_util::BodyExt as _;
use hyper::{
    body::{Frame, Incoming, SizeHint},
    service::Service as _,
};
use hyper_util::service::TowerToHyperService;
use shoal_node_base::{
    cores::permits::{Permit, Validity},
    limits,
};
use std::{
    pin::Pin,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll, ready},
};
use tokio::{
    io::{self, AsyncRead},
    sync::oneshot,
    time::timeout,
};

/// A body on loan to whoever answers the request. What they leave of it comes back.
struct Lent {
    /// `None` once nothing more is to be had.
    body: Option<Incoming>,
    back: Option<oneshot::Sender<Incoming>>,
    /// A request has not begun before its body is there.
    permit: Permit,
    /// Ends when the connection is no longer held.
    hold: Option<BoxFuture<'static, bool>>,
}

/// Has `router` answer a request. Raises `is_cut_off` if the answer says that the connection closes before all of the
/// request was read.
pub(super) async fn answer(
    router: Router,
    request: Request<Incoming>,
    permit: Permit,
    is_cut_off: &AtomicBool,
) -> Response {
    permit.renew();
    if !permit.admits().await {
        return unavailable();
    }
    if request.body().is_end_stream() {
        return answered(router, request).await;
    }
    // Who waits to be told to go on has sent nothing yet, and is not to.
    let waits = request.headers().contains_key(header::EXPECT);
    let (back, mut left) = oneshot::channel();
    let request =
        request.map(|body| Lent { body: Some(body), back: Some(back), permit: permit.clone(), hold: None });
    let mut response = answered(router, request).await;
    let is_read = match left.try_recv() {
        Ok(_) if !response.status().is_success() && permit.validity() == Validity::Revoked => {
            return unavailable();
        }
        Ok(body) => !waits && is_drained(body).await,
        Err(oneshot::error::TryRecvError::Closed) => true,
        // Somebody reads it still, who has the connection for as long.
        Err(oneshot::error::TryRecvError::Empty) => false,
    };
    if !is_read {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        is_cut_off.store(true, Ordering::Relaxed);
    }
    response
}

/// The answer to a request that has not run, because its client may have given it up.
fn unavailable() -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, [(header::CONNECTION, "close"), (header::RETRY_AFTER, "0")])
        .into_response()
}

async fn answered<B>(router: Router, request: Request<B>) -> Response
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    match TowerToHyperService::new(router).call(request).await {
        Ok(response) => response,
        Err(never) => match never {},
    }
}

/// Reads what is left of a body if that is little and comes soon.
async fn is_drained(mut body: Incoming) -> bool {
    let mut room = limits::HTTP_LEFTOVER_BYTES;
    if body.size_hint().lower() > room as u64 {
        return false;
    }
    let drained = async {
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return false };
            let read = frame.data_ref().map_or(0, Bytes::len);
            let Some(less) = room.checked_sub(read) else { return false };
            room = less;
        }
        true
    };
    timeout(limits::HTTP_LEFTOVER_PATIENCE, drained).await.unwrap_or(false)
}

/// Reads what a client sends that was told that its connection closes, until it closes its end or a while has passed.
pub(super) async fn discard(stream: &mut (impl AsyncRead + Unpin)) {
    let _ = timeout(limits::HTTP_LINGER, io::copy(stream, &mut io::sink())).await;
}

impl HttpBody for Lent {
    type Data = Bytes;
    type Error = axum::BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if !self.is_end_stream() && self.permit.validity() != Validity::Valid {
            let permit = self.permit.clone();
            let hold = self.hold.get_or_insert_with(|| async move { permit.admits().await }.boxed());
            let is_admitted = ready!(hold.poll_unpin(cx));
            self.hold = None;
            if !is_admitted {
                return Poll::Ready(Some(Err("this node was frozen or cut off".into())));
            }
        }
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let (Some(body), Some(back)) = (self.body.take(), self.back.take())
            && !body.is_end_stream()
        {
            // Without a receiver the connection is gone.
            let _ = back.send(body);
        }
    }
}
