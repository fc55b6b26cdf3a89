//! Words among arguments, and truth in replies.

use crate::ProgramError;
use bytes::Bytes;
use shoal_proto::types::Output;

/// Whether an argument is this word, in any case.
#[inline]
#[must_use]
pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// The meaning of an argument that must be one of several words.
pub(crate) fn keyword<T: Copy>(argument: &[u8], meanings: &[(&str, T)]) -> Result<T, ProgramError> {
    meanings
        .iter()
        .find(|(word, _)| is(argument, word))
        .map(|(_, meaning)| *meaning)
        .ok_or(ProgramError::Syntax)
}

pub(crate) fn words(arguments: &[Bytes]) -> impl ExactSizeIterator<Item = &[u8]> + DoubleEndedIterator {
    arguments.iter().map(|argument| &argument[..])
}

/// 1 or 0.
pub(crate) fn flag(is_true: bool) -> Output {
    Output::Integer(is_true.into())
}

/// At most `most` bytes of a client's text, as one line of a reply.
pub(crate) fn line(text: &[u8], most: usize) -> String {
    String::from_utf8_lossy(&text[..text.len().min(most)]).replace(['\r', '\n'], " ")
}
