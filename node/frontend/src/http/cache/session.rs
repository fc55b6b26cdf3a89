//! The session that a client carries from request to request, in a header.

use super::super::problem::Problem;
use crate::Reply;
use axum::{
    http::{HeaderMap, HeaderName, HeaderValue},
    response::Response,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use shoal_node_coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::types::{Key, Session};

/// The header's name.
pub(super) const SESSION: HeaderName = HeaderName::from_static("shoal-session");
/// Begins a session.
const NEW: &[u8] = b"new";

/// What the client has seen so far; `None` when it keeps no session.
#[derive(Default)]
pub(super) struct Visit(Option<Session>);

impl Visit {
    /// Reads the session that a request carries.
    ///
    /// # Errors
    /// When it is none.
    pub(super) fn begin(headers: &HeaderMap) -> Result<Self, Problem> {
        let mut values = headers.get_all(SESSION).iter();
        let wrong = |why: &str| Problem::invalid(format!("{SESSION}: {why}"));
        let Some(value) = values.next() else { return Ok(Self(None)) };
        if values.next().is_some() {
            return Err(wrong("the header is there twice"));
        }
        if value.as_bytes() == NEW {
            return Ok(Self(Some(Session::default())));
        }
        let token = URL_SAFE_NO_PAD.decode(value.as_bytes()).map_err(|_| {
            wrong("expected 'new', or what the last answer told, which is base64 for URLs without padding")
        })?;
        let session = Session::decode(&token).map_err(|error| wrong(&error.to_string()))?;
        Ok(Self(Some(session)))
    }

    /// What a request on `key` is held to.
    pub(super) fn hold(&self, key: &Key, options: RequestOptions) -> RequestOptions {
        let session = self.0.as_ref().map(|session| session.of(key.as_bytes())).unwrap_or_default();
        RequestOptions { session, ..options }
    }

    /// Notes what was answered.
    pub(super) fn note(&mut self, key: &Key, answer: &Result<Reply, CoordinatorError>) {
        let tag = answer.as_ref().ok().and_then(Reply::outcome).and_then(|outcome| outcome.tag);
        if let (Some(session), Some(tag)) = (&mut self.0, tag) {
            session.note(key.as_bytes(), tag);
        }
    }

    /// Adds the session after the request to its answer, for the client to keep.
    pub(super) fn tell(self, answer: Result<Response, Problem>) -> Result<Response, Problem> {
        let Some(session) = self.0 else { return answer };
        // Letters, digits, - and _ are text that every header takes.
        let Ok(token) = HeaderValue::try_from(URL_SAFE_NO_PAD.encode(session.encode())) else {
            return answer;
        };
        match answer {
            Ok(mut response) => {
                response.headers_mut().insert(SESSION, token);
                Ok(response)
            }
            Err(problem) => Err(problem.with_headers(HeaderMap::from_iter([(SESSION, token)]))),
        }
    }
}
