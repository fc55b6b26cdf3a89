//! Searches for the members within a circle or a box.

use super::{Point, coordinates, distance, locate, unit};
use crate::{
    ProgramError, Workspace,
    collection::{Result, bulk, operand, pop::End},
    float, limits,
    number::integer,
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::{Collection, Element, Output, ValueType::SortedSet};

/// The syntax of a search whose own arguments stand before and behind the common options.
macro_rules! syntax {
    ($before:literal, $behind:literal) => {
        concat!($before, " M|KM|FT|MI [ASC | DESC] [COUNT count [ANY]] ", $behind)
    };
}

const BY_MEMBER: &str = syntax!("key member radius", "[WITHCOORD] [WITHDIST] [WITHHASH]");
const BY_POINT: &str = syntax!("key longitude latitude radius", "[WITHCOORD] [WITHDIST] [WITHHASH]");
const BY_SHAPE: &str = syntax!(
    "key <FROMMEMBER member | FROMLONLAT longitude latitude> \
     <BYRADIUS radius | BYBOX width height>",
    "[WITHCOORD] [WITHDIST] [WITHHASH]"
);
const BY_POINT_STORED: &str =
    syntax!("key longitude latitude radius", "[WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]");
const BY_MEMBER_STORED: &str =
    syntax!("key member radius", "[WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]");
const BY_SHAPE_STORED: &str = syntax!(
    "destination source <FROMMEMBER member | FROMLONLAT longitude latitude> \
     <BYRADIUS radius | BYBOX width height>",
    "[STOREDIST]"
);
const STORES: &[&str] = &["STORE", "STOREDIST"];

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("GEORADIUSBYMEMBER_RO", -5, |w, a| radius(w, a, 1, Store::Never))
        .doc(BY_MEMBER, "Finds the members near another")
        .flags(GEO),
    Command::read("GEORADIUS_RO", -6, |w, a| radius(w, a, 2, Store::Never))
        .doc(BY_POINT, "Finds the members near a point")
        .flags(GEO),
    Command::read("GEOSEARCH", -7, |w, a| search(w, &a[1], words(&a[2..]), Store::Never))
        .doc(BY_SHAPE, "Finds the members in a circle or a box")
        .flags(GEO),
    Command::write("GEORADIUS", -6, Event::sorted_set("georadiusstore"), |w, a| {
        radius(w, a, 2, Store::ByOption)
    })
    .doc(BY_POINT_STORED, "Finds the members near a point, and may store them")
    .across(FIRST.and(Movable::StoredFrom(6, STORES)))
    .uses_each(KeyUse::Read, KeyUse::Overwrite)
    .flags(GEO | DENY_OOM),
    Command::write("GEORADIUSBYMEMBER", -5, Event::sorted_set("georadiusstore"), |w, a| {
        radius(w, a, 1, Store::ByOption)
    })
    .doc(BY_MEMBER_STORED, "Finds the members near another, and may store them")
    .across(FIRST.and(Movable::StoredFrom(5, STORES)))
    .uses_each(KeyUse::Read, KeyUse::Overwrite)
    .flags(GEO | DENY_OOM),
    Command::write("GEOSEARCHSTORE", -8, Event::sorted_set("geosearchstore"), |w, a| {
        search(w, &a[2], words(&a[3..]), Store::In(&a[1]))
    })
    .doc(BY_SHAPE_STORED, "Stores the members in a circle or a box")
    .across(TWO)
    .uses_each(KeyUse::Overwrite, KeyUse::Read)
    .flags(GEO | DENY_OOM),
];

/// Whether a command stores what it finds.
#[derive(Clone, Copy, PartialEq)]
enum Store<'a> {
    Never,
    ByOption,
    In(&'a [u8]),
}

/// In metres from the centre.
#[derive(Clone, Copy)]
enum Shape {
    Circle(f64),
    Box { east: f64, north: f64 },
}

impl Shape {
    fn reach(self) -> f64 {
        match self {
            Self::Circle(radius) => radius,
            Self::Box { east, north } => east + north,
        }
    }

    fn contains(self, centre: Point, point: Point) -> bool {
        let corner = Point { longitude: centre.longitude, ..point };
        match self {
            Self::Circle(radius) => centre.distance(point) <= radius,
            Self::Box { east, north } => centre.distance(corner) <= north && corner.distance(point) <= east,
        }
    }
}

#[derive(Default)]
struct Options<'a> {
    centre: Option<Point>,
    shape: Option<Shape>,
    unit: f64,
    order: Option<End>,
    count: Option<usize>,
    takes_any: bool,
    /// Distance, score and coordinates.
    with: [bool; 3],
    destination: Option<&'a [u8]>,
    stores_distance: bool,
}

impl<'a> Options<'a> {
    fn parse(
        mut words: impl Iterator<Item = &'a [u8]>,
        index: &Collection,
        store: Store<'a>,
    ) -> Result<Self> {
        let mut it = Self {
            destination: if let Store::In(key) = store { Some(key) } else { None },
            ..Self::default()
        };
        while let Some(word) = words.next() {
            let mut next = || operand(&mut words);
            match &word.to_ascii_uppercase()[..] {
                b"FROMLONLAT" if it.centre.is_none() => it.centre = Some(Point::parse(next()?, next()?)?),
                b"FROMMEMBER" if it.centre.is_none() => {
                    let anywhere = index.elements().is_empty().then(|| Point::of_score(0.0));
                    it.centre = Some(
                        locate(index, next()?)
                            .or(anywhere)
                            .ok_or(ProgramError::Invalid("could not decode requested zset member"))?,
                    );
                }
                b"BYRADIUS" if it.shape.is_none() => {
                    let radius = length(next()?, "radius")?;
                    if radius < 0.0 {
                        return Err(ProgramError::Invalid("radius cannot be negative"));
                    }
                    it.unit = unit(next()?)?;
                    it.shape = Some(Shape::Circle(radius * it.unit));
                }
                b"BYBOX" if it.shape.is_none() => {
                    let (width, height) = (length(next()?, "width")?, length(next()?, "height")?);
                    if width.min(height) < 0.0 {
                        return Err(ProgramError::Invalid("height or width cannot be negative"));
                    }
                    it.unit = unit(next()?)?;
                    it.shape =
                        Some(Shape::Box { east: width * it.unit / 2.0, north: height * it.unit / 2.0 });
                }
                b"ASC" => it.order = Some(End::Front),
                b"DESC" => it.order = Some(End::Back),
                b"COUNT" => match integer(next()?)? {
                    ..1 => return Err(ProgramError::Invalid("COUNT must be > 0")),
                    count => it.count = Some(count as usize),
                },
                b"ANY" => it.takes_any = true,
                b"WITHDIST" => it.with[0] = true,
                b"WITHHASH" => it.with[1] = true,
                b"WITHCOORD" => it.with[2] = true,
                name @ (b"STORE" | b"STOREDIST") if store == Store::ByOption => {
                    (it.destination, it.stores_distance) = (Some(next()?), name == b"STOREDIST")
                }
                b"STOREDIST" if store != Store::Never => it.stores_distance = true,
                _ => return Err(ProgramError::Syntax),
            }
        }
        if it.destination.is_some() && it.with.contains(&true) {
            let what = if store == Store::ByOption { "STORE option in GEORADIUS" } else { "GEOSEARCHSTORE" };
            return Err(ProgramError::Described(format!(
                "{what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if it.takes_any && it.count.is_none() {
            return Err(ProgramError::Invalid("the ANY argument requires COUNT argument"));
        }
        Ok(it)
    }
}

fn length(text: &[u8], name: &str) -> Result<f64> {
    float::double(text).map_err(|_| ProgramError::Described(format!("need numeric {name}")))
}

/// The older commands, whose centre takes one argument or two.
fn radius<'a>(
    workspace: &mut Workspace<'_>,
    arguments: &'a [Bytes],
    centre: usize,
    store: Store<'a>,
) -> Result {
    let from: &[u8] = if centre == 1 { b"FROMMEMBER" } else { b"FROMLONLAT" };
    // Without the key, Redis looks neither at the member nor at the radius.
    let is_unread = centre == 1 && workspace.item(&arguments[1])?.is_none();
    let (centre, rest) = arguments[2..].split_at(centre);
    let radius: [&[u8]; 3] =
        if is_unread { [b"BYRADIUS", b"0", b"M"] } else { [b"BYRADIUS", &rest[0], &rest[1]] };
    search(
        workspace,
        &arguments[1],
        [from].into_iter().chain(words(centre)).chain(radius).chain(words(&rest[2..])),
        store,
    )
}

fn search<'a>(
    workspace: &mut Workspace<'_>,
    key: &[u8],
    words: impl Iterator<Item = &'a [u8]>,
    store: Store<'a>,
) -> Result {
    let index = workspace.collection(key, SortedSet)?;
    let options = Options::parse(words, &index, store)?;
    let centre = options.centre.ok_or(ProgramError::Invalid(
        "exactly one of FROMMEMBER or FROMLONLAT can be specified for GEOSEARCH",
    ))?;
    let shape = options
        .shape
        .ok_or(ProgramError::Invalid("exactly one of BYRADIUS and BYBOX can be specified for GEOSEARCH"))?;
    let rank = |score: u64| index.rank(&[], score as f64);
    let near = centre
        .surroundings(shape.reach())
        .flat_map(|scores| index.by_score().range(rank(scores.start)..rank(scores.end)));
    let (mut found, enough) = (Vec::new(), options.count.filter(|_| options.takes_any));
    for (name, score) in near.filter_map(|member| Some((member.name, member.score?))) {
        workspace.charge(limits::ELEMENT_WORK_BYTES + name.len())?;
        let point = Point::of_score(score);
        found.extend(
            shape.contains(centre, point).then(|| (centre.distance(point) / options.unit, name, score)),
        );
        if Some(found.len()) == enough {
            break;
        }
    }
    if let Some(order) = options.order.or(options.count.filter(|_| !options.takes_any).and(Some(End::Front)))
    {
        found.sort_by(|a, b| a.0.total_cmp(&b.0));
        found = order.nearest_first(found);
    }
    let found = found.into_iter().take(options.count.unwrap_or(usize::MAX));
    if let Some(key) = options.destination {
        let members = found.map(|(units, name, score)| {
            Element::scored(name, if options.stores_distance { units } else { score })
        });
        return workspace.overwrite(key, SortedSet, members.collect());
    }
    let answer = |(units, name, score)| match options.with {
        [false, false, false] => bulk(name),
        [with_distance, with_score, with_point] => {
            let parts = [
                Some(bulk(name)),
                with_distance.then(|| distance(units)),
                with_score.then_some(Output::Integer(score as i64)),
                with_point.then(|| coordinates(Point::of_score(score))),
            ];
            Output::Array(parts.into_iter().flatten().collect())
        }
    };
    Ok(Output::Array(found.map(answer).collect()))
}
