//! As much of memcached's meta commands as the generator needs.

use crate::resp::Token;
use anyhow::{Result, bail};

pub(crate) fn encode_get(key: &str) -> Vec<u8> {
    format!("mg {key} v\r\n").into_bytes()
}

pub(crate) fn encode_set(key: &str, value: &str, ttl: Option<&str>) -> Vec<u8> {
    let flags = ttl.map_or_else(String::new, |seconds| format!(" T{seconds}"));
    format!("ms {key} {}{flags}\r\n{value}\r\n", value.len()).into_bytes()
}

/// Takes a reply off `input`, unless it is incomplete.
pub(crate) fn token<'a>(input: &mut &'a [u8]) -> Result<Option<Token<'a>>> {
    let Some(end) = input.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let (line, mut rest) = input.split_at(end + 1);
    let token = match line.trim_ascii_end() {
        b"EN" => Token::Nil,
        b"HD" => Token::Simple(b"OK"),
        [b'V', b'A', b' ', digits @ ..] => {
            let length: usize = str::from_utf8(digits)?.parse()?;
            let Some(value) = rest.split_off(..length + 2) else { return Ok(None) };
            Token::Bulk(&value[..length])
        }
        other => bail!("the server said {}", other.escape_ascii()),
    };
    *input = rest;
    Ok(Some(token))
}
