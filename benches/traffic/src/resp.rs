//! As much of RESP2 as the generator needs.

use anyhow::{Context as _, Result, bail, ensure};
use std::{
    fmt,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    time::Duration,
};

/// How long a server may be silent.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// A reply, or the header of an array.
pub(crate) enum Token<'a> {
    Simple(&'a [u8]),
    Integer(i64),
    Bulk(&'a [u8]),
    Nil,
    Array(usize),
}

impl fmt::Display for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Simple(text) | Self::Bulk(text) => write!(f, "{}", text.escape_ascii()),
            Self::Integer(integer) => write!(f, "{integer}"),
            Self::Nil => write!(f, "nil"),
            Self::Array(length) => write!(f, "an array of {length}"),
        }
    }
}

/// Takes a token off `input`, unless it is incomplete. An error reply is an error.
pub(crate) fn token<'a>(input: &mut &'a [u8]) -> Result<Option<Token<'a>>> {
    let Some(end) = input.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let (line, mut rest) = input.split_at(end + 1);
    let token = match line {
        b"$-1\r\n" => Token::Nil,
        [b'+', text @ .., b'\r', _] => Token::Simple(text),
        [b':', digits @ .., b'\r', _] => Token::Integer(str::from_utf8(digits)?.parse()?),
        [b'*', digits @ .., b'\r', _] => Token::Array(str::from_utf8(digits)?.parse()?),
        [b'$', digits @ .., b'\r', _] => {
            let length = str::from_utf8(digits)?.parse::<u32>()? as usize;
            let Some(bulk) = rest.split_off(..length + 2) else { return Ok(None) };
            Token::Bulk(bulk.strip_suffix(b"\r\n").context("a string is longer than announced")?)
        }
        _ => bail!("the server said {}", line.trim_ascii().escape_ascii()),
    };
    *input = rest;
    Ok(Some(token))
}

pub(crate) fn encode(words: &[&str]) -> Vec<u8> {
    let bulks: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{bulks}", words.len()).into_bytes()
}

pub(crate) fn connect(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).with_context(|| format!("port {port}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// A whole reply, of which only integers and arrays are kept.
pub(crate) enum Reply {
    Integer(i64),
    Array(Vec<Reply>),
    Other,
}

/// Sends a command and waits for its reply.
pub(crate) fn call(stream: &mut TcpStream, words: &[&str]) -> Result<Reply> {
    stream.write_all(&encode(words))?;
    let (mut input, mut chunk) = (Vec::new(), vec![0; 1 << 16]);
    loop {
        let length = stream.read(&mut chunk)?;
        ensure!(length > 0, "the server closed the connection");
        input.extend_from_slice(&chunk[..length]);
        if let Some(reply) = reply(&mut &input[..])? {
            return Ok(reply);
        }
    }
}

fn reply(input: &mut &[u8]) -> Result<Option<Reply>> {
    Ok(match token(input)? {
        None => None,
        Some(Token::Integer(integer)) => Some(Reply::Integer(integer)),
        Some(Token::Array(length)) => {
            (0..length).map(|_| reply(input)).collect::<Result<Option<_>>>()?.map(Reply::Array)
        }
        Some(_) => Some(Reply::Other),
    })
}
