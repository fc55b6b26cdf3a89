//! Builds a collection of elements that nobody has checked.

use super::{
    Decoded, RdbError, Unsupported,
    input::{Bounds, Result},
};
use crate::stream::Stream;
use shoal_proto::types::{Collection, Element, UnixMillis, Value, ValueType};

/// Elements as they are read. It stops growing beyond its bounds.
pub(super) struct Elements {
    bounds: Bounds,
    /// Names and values, one behind another.
    bytes: Vec<u8>,
    /// Where each name begins, where its value begins and ends, and its score.
    places: Vec<([usize; 3], Option<f64>)>,
}

impl Elements {
    pub(super) fn within(bounds: Bounds) -> Self {
        Self { bounds, bytes: Vec::new(), places: Vec::new() }
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.bytes.len() > self.bounds.bytes || self.places.len() > self.bounds.elements
    }

    pub(super) fn push(&mut self, name: &[u8], value: &[u8], score: Option<f64>) {
        if !self.is_too_large() {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(name);
            self.bytes.extend_from_slice(value);
            self.places.push(([start, start + name.len(), self.bytes.len()], score));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        self.places.iter().map(|&([start, middle, end], score)| Element {
            name: &self.bytes[start..middle],
            value: &self.bytes[middle..end],
            score,
        })
    }
}

/// Whether `elements` keep the rules of a type other than the stream.
pub(crate) fn fit_type(value_type: ValueType, elements: &[Element<'_>]) -> bool {
    let fits_type = |element: &Element<'_>| match (value_type, element.score) {
        (ValueType::Hash, at) => at.is_none_or(|at| (1.0..=UnixMillis::MAX.0 as f64).contains(&at)),
        (ValueType::SortedSet, score) => element.value.is_empty() && score.is_some_and(|it| !it.is_nan()),
        (_, score) => element.value.is_empty() && score.is_none(),
    };
    elements.iter().all(fits_type) && (value_type == ValueType::List || !repeats_a_name(elements))
}

/// A collection of `elements`, if they keep the rules of its type.
pub(crate) fn validated(value_type: ValueType, elements: Vec<Element<'_>>) -> Result<Decoded> {
    if !fit_type(value_type, &elements) {
        return Err(RdbError::Damaged("element"));
    }
    if elements.is_empty() {
        return Ok(Err(Unsupported::Empty));
    }
    Ok(Value::try_from(Collection::of(value_type, elements)).or(Err(Unsupported::TooLarge)))
}

/// The same for the records of a stream.
pub(crate) fn validated_stream(records: Collection) -> Result<Decoded> {
    let Stream(records) =
        Some(Stream(records)).filter(Stream::is_valid).ok_or(RdbError::Damaged("stream"))?;
    // Only a hash has an expiry of its own, and a copy leaves it behind.
    let copy = Collection::of(ValueType::Stream, records.elements().iter().collect());
    Ok(Value::try_from(copy).or(Err(Unsupported::TooLarge)))
}

fn repeats_a_name(elements: &[Element<'_>]) -> bool {
    let mut names: Vec<_> = elements.iter().map(|element| element.name).collect();
    names.sort_unstable();
    names.windows(2).any(|pair| pair[0] == pair[1])
}
