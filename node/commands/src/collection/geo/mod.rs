//! Geospatial indexes: sorted sets whose scores are places.

mod point;
pub(crate) mod search;

use super::{Result, sorted_set};
use crate::{ProgramError, Workspace, float, is, keyword, table::prelude::*, typed::decimal, words};
use bytes::Bytes;
use point::Point;
use shoal_proto::types::{Collection, Output, ValueType::SortedSet};

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("GEODIST", -4, between)
        .doc("key member1 member2 [M | KM | FT | MI]", "Returns the distance between two members")
        .flags(GEO),
    Command::read("GEOHASH", -2, |w, a| {
        each(w, a, |it| it.map_or(Output::Nil, |it| Output::Bulk(it.geohash().into())))
    })
    .doc("key [member ...]", "Returns the geohashes of members")
    .flags(GEO),
    Command::read("GEOPOS", -2, |w, a| each(w, a, |it| it.map_or(Output::NilArray, coordinates)))
        .doc("key [member ...]", "Returns the coordinates of members")
        .flags(GEO),
    Command::write("GEOADD", -5, Event::sorted_set("zadd"), add)
        .doc(
            "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
            "Adds members with their coordinates",
        )
        .uses(KeyUse::Update)
        .flags(GEO | DENY_OOM),
];

fn locate(index: &Collection, member: &[u8]) -> Option<Point> {
    index.get(member)?.score.map(Point::of_score)
}

/// Metres in a unit.
fn unit(name: &[u8]) -> Result<f64> {
    keyword(name, &[("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)])
        .or(Err(ProgramError::Invalid("unsupported unit provided. please use M, KM, FT, MI")))
}

fn distance(units: f64) -> Output {
    Output::Bulk(format!("{units:.4}").into())
}

fn coordinates(point: Point) -> Output {
    Output::Array([point.longitude, point.latitude].map(float::text).map(Output::Double).into())
}

fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let options =
        words(&arguments[2..]).take_while(|word| ["NX", "XX", "CH"].iter().any(|option| is(word, option)));
    let (head, members) = arguments.split_at(2 + options.count());
    let has = |option| words(&head[2..]).any(|word| is(word, option));
    let ((members, []), false) = (members.as_chunks(), has("NX") && has("XX")) else {
        return Err(ProgramError::Syntax);
    };
    let mut scored = head.to_vec();
    for [longitude, latitude, name] in members {
        scored.extend([decimal(Point::parse(longitude, latitude)?.score()), name.clone()]);
    }
    sorted_set::add(workspace, &scored, false)
}

fn each(workspace: &mut Workspace<'_>, arguments: &[Bytes], answer: fn(Option<Point>) -> Output) -> Result {
    let index = workspace.collection(&arguments[1], SortedSet)?;
    Ok(Output::Array(words(&arguments[2..]).map(|member| answer(locate(&index, member))).collect()))
}

fn between(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let unit = match &arguments[4..] {
        [] => 1.0,
        [name] => unit(name)?,
        _ => return Err(ProgramError::Syntax),
    };
    let index = workspace.collection(&arguments[1], SortedSet)?;
    let ends = locate(&index, &arguments[2]).zip(locate(&index, &arguments[3]));
    Ok(ends.map_or(Output::Nil, |(a, b)| distance(a.distance(b) / unit)))
}
