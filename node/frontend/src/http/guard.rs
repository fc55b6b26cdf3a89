//! Who asks: known from the head of a request, before its body is read.

use super::problem::Problem;
use crate::{Authorizer, Refusal};
use axum::{
    extract::Request,
    handler::Handler,
    http::{
        HeaderMap, HeaderValue,
        header::{AUTHORIZATION, USER_AGENT},
    },
    response::IntoResponse as _,
    routing::{MethodFilter, MethodRouter, on},
};
use shoal_node_base::{
    auth::{Identity, Scope},
    limits,
};
use std::sync::Arc;

/// A caller, and what holds its commands to its permissions and to quotas.
#[derive(Clone)]
pub(super) struct Checked(pub(super) Authorizer, pub(super) Identity);

/// Where a request comes from. The server adds it as an extension.
#[derive(Clone, Default)]
pub(super) struct Address(pub(super) Arc<str>);

/// Who has sent a request.
pub(super) struct Visitor<'a> {
    pub(super) address: Address,
    pub(super) user: &'a str,
    /// The header `User-Agent`.
    pub(super) agent: &'a [u8],
    pub(super) checked: Option<Checked>,
}

/// Lets in those whose scope includes `scope`. Unless the handler `checks_keys`, they need access to all.
pub(super) struct Guard {
    pub(super) gate: Authorizer,
    pub(super) scope: Scope,
    pub(super) checks_keys: bool,
}

/// Serves `method` by a handler behind `guard`, with the `state` for its caller. A middleware would cost each request several
/// allocations.
pub(super) fn guarded<H: Handler<T, S>, T: 'static, S: Send + 'static>(
    method: MethodFilter,
    guard: Option<Guard>,
    handler: H,
    state: impl Fn(Visitor<'_>) -> S + Send + Sync + 'static,
) -> MethodRouter {
    let shared = Arc::new((guard, state));
    on(method, async move |mut request: Request| {
        let (guard, state) = &*shared;
        let identity = match guard {
            Some(guard) => match guard.check(request.headers()).await {
                Ok(identity) => Some(identity),
                Err(problem) => return problem.into_response(),
            },
            None => None,
        };
        let checked = guard.as_ref().zip(identity.as_ref());
        let state = state(Visitor {
            address: request.extensions_mut().remove().unwrap_or_default(),
            user: identity.as_ref().map_or("", Identity::name),
            agent: request.headers().get(USER_AGENT).map_or(&[], HeaderValue::as_bytes),
            checked: checked.map(|(guard, identity)| Checked(guard.gate.clone(), identity.clone())),
        });
        handler.call(request, state).await
    })
}

impl Guard {
    async fn check(&self, headers: &HeaderMap) -> Result<Identity, Problem> {
        let Self { gate, scope, checks_keys } = self;
        let mut identity = match gate.enter(headers.get(AUTHORIZATION).map(HeaderValue::as_bytes)) {
            Ok(identity) => identity,
            Err(refusal) => {
                if refusal == Refusal::Wrong {
                    tokio::time::sleep(limits::WRONG_PASSWORD_PAUSE).await;
                }
                return Err(Problem::refused(&refusal));
            }
        };
        if *checks_keys {
            gate.allow_some_keys(&mut identity, *scope).map_err(|refusal| Problem::refused(&refusal))?;
        } else {
            gate.allow_all_keys(&mut identity, *scope)?;
        }
        Ok(identity)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::testing::*, *};
    use axum::{Router, body::Body};
    use shoal_node_base::{
        auth::{Auth, Credential, Credentials, Digest},
        metrics::{FrontendName, Metrics},
    };
    use std::future::pending;

    fn router(secrets: &[(&str, Scope)]) -> Router {
        let each = |(name, scope): &(&str, Scope)| Credential::new(name, *scope, Digest::of(name.as_bytes()));
        let auth = Auth::new(Credentials::new(secrets.iter().map(each).collect()).unwrap());
        let gate =
            Authorizer::new(Arc::new(auth), Metrics::default().auth_refused.frontend(FrontendName::Rest));
        let guard = |scope| Some(Guard { gate: gate.clone(), scope, checks_keys: false });
        let read = guarded(MethodFilter::GET, guard(Scope::Read), async || "read", |_| ());
        let post = guarded(MethodFilter::POST, guard(Scope::Write), async |body: String| body, |_| ());
        let delete = guarded(MethodFilter::DELETE, guard(Scope::Write), async || "gone", |_| ());
        Router::new().route("/", read.merge(post).merge(delete))
    }

    fn request(method: &str, authorization: Option<&str>) -> Request {
        let request = Request::builder().method(method).uri("/");
        let request =
            authorization.into_iter().fold(request, |request, value| request.header(AUTHORIZATION, value));
        request.body(Body::empty()).unwrap()
    }

    #[tokio::test]
    async fn a_request_needs_a_secret_whose_scope_includes_its_method() {
        let known = || router(&[("default", Scope::Write), ("probe", Scope::Read)]);
        // Basic: "default:default", "probe:probe", "default:probe".
        for (method, authorization, status) in [
            ("GET", None, 401),
            ("GET", Some("Bearer nobody"), 401),
            ("GET", Some("nonsense"), 401),
            ("GET", Some("Basic ZGVmYXVsdDpwcm9iZQ=="), 401),
            ("GET", Some("Bearer probe"), 200),
            ("HEAD", Some("Basic cHJvYmU6cHJvYmU="), 200),
            ("POST", Some("Bearer probe"), 403),
            ("DELETE", Some("Basic cHJvYmU6cHJvYmU="), 403),
            ("POST", Some("Bearer default"), 200),
            ("DELETE", Some("Basic ZGVmYXVsdDpkZWZhdWx0"), 200),
        ] {
            let answer = send(known(), request(method, authorization)).await;
            assert_eq!(answer.status, status, "{method} {authorization:?}: {}", answer.body);
            let asks: Vec<_> = answer.headers.get_all("www-authenticate").iter().collect();
            let expected = [r#"Basic realm="shoal", charset="UTF-8""#, r#"Bearer realm="shoal""#];
            assert_eq!(asks, if status == 401 { &expected[..] } else { &[] });
            if status >= 400 {
                assert_eq!(answer.header("content-type"), "application/problem+json");
                assert!(!answer.body.contains("nobody"), "{}", answer.body);
            }
            assert_eq!(send(router(&[]), request(method, authorization)).await.status, 200);
        }
    }

    #[tokio::test]
    async fn a_body_is_not_waited_for_before_its_sender_is_known() {
        let endless = Body::from_stream(futures::stream::once(pending::<Result<String, std::io::Error>>()));
        let request = Request::builder().method("POST").uri("/").body(endless).unwrap();
        let answer = send(router(&[("default", Scope::Write)]), request).await;
        assert_eq!(answer.status, 401);
        assert!(answer.body.contains(r#""kind":"unauthenticated""#), "{}", answer.body);
    }
}
