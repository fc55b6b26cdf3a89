//! Pure: entity tags, and the conditions of writes that name them.

use super::{super::problem::Problem, request::refuse_conditions};
use axum::http::{HeaderMap, HeaderName, header};
use shoal_commands::compare::Expected;
use shoal_node_base::limits;
use shoal_proto::types::{Tag, UnixMillis};
use std::fmt::Write as _;

/// Room for the longest entity tag.
const ETAG_BYTES: usize = 37;

/// Names a value in both of its forms, hence weak. It has the expiry too, because a change of that may keep the revision.
pub(super) fn etag(revision: Option<Tag>, expires_at: Option<UnixMillis>) -> Option<String> {
    let mut etag = String::with_capacity(ETAG_BYTES);
    write!(etag, "W/\"{:x}-{:x}\"", revision?.to_bits(), expires_at.map_or(0, |at| at.0)).ok()?;
    Some(etag)
}

/// Whether the client has this version already.
pub(super) fn is_known(asked: &HeaderMap, etag: &str) -> bool {
    listed(asked, header::IF_NONE_MATCH).any(|tag| tag == "*" || opaque(tag) == opaque(etag))
}

/// What a write expects its key to hold; `None` for a plain write.
///
/// # Errors
/// When it has another kind of condition, or lists too many tags.
pub(super) fn expected(headers: &HeaderMap) -> Result<Option<Expected>, Problem> {
    refuse_conditions(headers, &[header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE])?;
    match (headers.contains_key(header::IF_MATCH), headers.contains_key(header::IF_NONE_MATCH)) {
        (false, false) => Ok(None),
        (true, false) => matching(headers).map(Some),
        _ if !listed(headers, header::IF_NONE_MATCH).eq(["*"]) => {
            Err(Problem::invalid("writes know the condition if-none-match only with *"))
        }
        (false, true) => Ok(Some(Expected::Absent)),
        // No key has a value and has none.
        (true, true) => Ok(Some(Expected::OneOf(Vec::new()))),
    }
}

fn matching(headers: &HeaderMap) -> Result<Expected, Problem> {
    let tags = || listed(headers, header::IF_MATCH);
    if tags().count() > limits::HTTP_ENTITY_TAGS {
        return Err(Problem::invalid(format!("if-match lists more than {} tags", limits::HTTP_ENTITY_TAGS)));
    }
    Ok(if tags().eq(["*"]) {
        Expected::Present
    } else {
        Expected::OneOf(tags().filter_map(revision).collect())
    })
}

fn revision(etag: &str) -> Option<Tag> {
    let (revision, _expiry) = opaque(etag).strip_prefix('"')?.strip_suffix('"')?.split_once('-')?;
    Tag::from_bits(u64::from_str_radix(revision, 16).ok()?)
}

fn opaque(etag: &str) -> &str {
    etag.strip_prefix("W/").unwrap_or(etag)
}

fn listed(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    #[test]
    fn a_condition_that_names_no_revision_never_becomes_a_plain_write() {
        let one_of =
            |bits: &[u64]| Some(Expected::OneOf(bits.iter().copied().filter_map(Tag::from_bits).collect()));
        for (text, meant) in [
            (&*etag(Tag::from_bits(u64::MAX), Some(UnixMillis(9))).unwrap(), one_of(&[u64::MAX])),
            (r#"W/"a-0", "other", "b-5""#, one_of(&[10, 11])),
            ("*", Some(Expected::Present)),
            (r#""0-0""#, one_of(&[])),
            ("", one_of(&[])),
            ("grün", one_of(&[])),
            (&",".repeat(limits::HTTP_ENTITY_TAGS), None),
        ] {
            let headers =
                HeaderMap::from_iter([(header::IF_MATCH, HeaderValue::from_bytes(text.as_bytes()).unwrap())]);
            assert_eq!(expected(&headers).ok(), meant.map(Some), "{text}");
        }
    }
}
