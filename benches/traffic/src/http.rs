//! As much of HTTP/1.1 as the generator needs.

use crate::resp::Token;
use anyhow::{Context as _, Result, ensure};

pub(crate) fn encode_get(key: &str) -> Vec<u8> {
    format!("GET /cache/{key} HTTP/1.1\r\nHost: localhost\r\n\r\n").into_bytes()
}

/// Takes a response off `input` and returns its body, unless it is incomplete. Any status but 200 is an error.
pub(crate) fn token<'a>(input: &mut &'a [u8]) -> Result<Option<Token<'a>>> {
    let Some(end) = input.windows(4).position(|bytes| bytes == b"\r\n\r\n") else { return Ok(None) };
    let (head, mut rest) = input.split_at(end + 4);
    let head = str::from_utf8(head)?;
    ensure!(head.starts_with("HTTP/1.1 200 "), "the server said {head}");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let Some(body) = rest.split_off(..length.context("a response has no length")?.parse()?) else {
        return Ok(None);
    };
    *input = rest;
    Ok(Some(Token::Bulk(body)))
}
