//! Pure: the reply to a command, and the types that it converts to.

use bytes::Bytes;
use shoal_proto::wire::commands::v1::{self as wire, reply::Kind};
use std::collections::BTreeMap;
use std::{iter, str::FromStr};

/// The reply to a command, in the shape that RESP3 gives it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// No value.
    Nil,
    /// A whole number.
    Integer(i64),
    /// A number such as a score.
    Double(f64),
    /// A string, or a status such as `OK`.
    Bytes(Bytes),
    /// An array or a set.
    Array(Vec<Reply>),
    /// Names with their values.
    Map(Vec<(Reply, Reply)>),
    /// An error within an array. As the whole reply, it is [`Error::Command`](crate::Error::Command).
    Error(String),
}

impl Reply {
    pub(super) fn of(reply: wire::Reply) -> Self {
        let each = |replies: wire::Replies| replies.items.into_iter().map(Self::of).collect();
        match reply.kind {
            None => Self::Nil,
            Some(Kind::Integer(number)) => Self::Integer(number),
            Some(Kind::Real(number)) => Self::Double(number),
            Some(Kind::Text(bytes)) => Self::Bytes(bytes),
            Some(Kind::Error(text)) => Self::Error(text),
            Some(Kind::Array(items)) => Self::Array(each(items)),
            Some(Kind::Map(items)) => Self::Map(pairs(each(items))),
        }
    }

    fn parse<T: FromStr>(self) -> Option<T> {
        String::from_reply(self)?.parse().ok()
    }
}

fn pairs(items: Vec<Reply>) -> Vec<(Reply, Reply)> {
    let mut items = items.into_iter();
    iter::from_fn(|| items.next().zip(items.next())).collect()
}

/// What [`Cache::query`](crate::Cache::query) can return: numbers, `bool`, `String`, `Bytes`, and options, vectors, tuples and maps
/// of these. Numbers and strings convert to each other.
pub trait FromReply: Sized {
    /// `None` if the reply has another shape.
    fn from_reply(reply: Reply) -> Option<Self>;
}

impl FromReply for Reply {
    fn from_reply(reply: Reply) -> Option<Self> {
        Some(reply)
    }
}

impl FromReply for Bytes {
    fn from_reply(reply: Reply) -> Option<Self> {
        match reply {
            Reply::Bytes(bytes) => Some(bytes),
            Reply::Integer(number) => Some(number.to_string().into()),
            Reply::Double(number) => Some(number.to_string().into()),
            _ => None,
        }
    }
}

impl FromReply for String {
    fn from_reply(reply: Reply) -> Option<Self> {
        Self::from_utf8(Bytes::from_reply(reply)?.into()).ok()
    }
}

/// 1 and `OK` are true, 0 and nil false.
impl FromReply for bool {
    fn from_reply(reply: Reply) -> Option<Self> {
        match Option::<Bytes>::from_reply(reply)?.as_deref() {
            Some(b"1" | b"OK") => Some(true),
            Some(b"0") | None => Some(false),
            Some(_) => None,
        }
    }
}

impl<T: FromReply> FromReply for Option<T> {
    fn from_reply(reply: Reply) -> Option<Self> {
        if reply == Reply::Nil { Some(None) } else { T::from_reply(reply).map(Some) }
    }
}

/// A map gives its pairs, and nil no items.
impl<T: FromReply> FromReply for Vec<T> {
    fn from_reply(reply: Reply) -> Option<Self> {
        match reply {
            Reply::Nil => Some(Self::new()),
            Reply::Array(items) => items.into_iter().map(T::from_reply).collect(),
            Reply::Map(pairs) => pairs
                .into_iter()
                .map(|(name, value)| T::from_reply(Reply::Array(vec![name, value])))
                .collect(),
            _ => None,
        }
    }
}

/// It also takes an array of pairs, or one in which each name is followed by its value.
impl<K: FromReply + Ord, V: FromReply> FromReply for BTreeMap<K, V> {
    fn from_reply(reply: Reply) -> Option<Self> {
        let reply = match reply {
            Reply::Array(items)
                if items.len().is_multiple_of(2) && !matches!(items[..], [Reply::Array(_), ..]) =>
            {
                Reply::Map(pairs(items))
            }
            reply => reply,
        };
        Vec::<(K, V)>::from_reply(reply).map(Self::from_iter)
    }
}

macro_rules! numbers {
    ($($type:ty),+) => {$(
        impl FromReply for $type {
            fn from_reply(reply: Reply) -> Option<Self> {
                reply.parse()
            }
        }
    )+};
}

numbers!(u16, u32, u64, u128, usize, i16, i32, i64, i128, isize, f32, f64);

macro_rules! tuples {
    ($(($($item:ident),+))+) => {$(
        impl<$($item: FromReply),+> FromReply for ($($item),+) {
            fn from_reply(reply: Reply) -> Option<Self> {
                let mut items = Vec::<Reply>::from_reply(reply)?.into_iter();
                let tuple = ($($item::from_reply(items.next()?)?),+);
                items.next().is_none().then_some(tuple)
            }
        }
    )+};
}

tuples!((A, B)(A, B, C)(A, B, C, D)(A, B, C, D, E));
