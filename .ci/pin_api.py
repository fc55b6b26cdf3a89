#!/usr/bin/env python3
"""Writes Rust that compiles only while the public API of a release is intact. `.ci/semver.sh --pin` runs it.

Usage: pin_api.py RELEASE JSON_FOLDER OUTPUT_FOLDER. It reads rustdoc's JSON (format 57), with private and hidden items.
"""

import json
import re
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any

CRATES = ["proto", "membership", "client", "node", "models", "sim"]
INNER_CRATES = re.compile(r"node/\w+/src/")
# Hidden members that were released as a part of `shoal-node`, before their types had a crate of their own.
RELEASED_HIDDEN = {"due_at", "for_redis", "recover", "replace_in_cluster", "stay"}
# docs/CHANGELOG.md lets these gain variants and fields. Every other enum and struct is pinned whole.
GROWING_ENUMS = re.compile(r"shoal_(node|proto)::")
GROWING_STRUCTS = re.compile(
    r"shoal_proto::wire::|shoal_(node|proto)::.*(Outcome|Reply|Status|Explanation|OwnerCopy|Held)$"
)

# Rustdoc names a foreign item by the private module that defines it. The first rule that matches gives its public path.
FOREIGN = [
    (r"(?:core|alloc|std)::(sync::atomic|\w+)::(?:.*::)?(\w+)", r"std::\1::\2"),
    (r"futures_\w+::(\w+)::(?:.*::)?(\w+)", r"futures::\1::\2"),
    (r"http_body::(\w+)", r"tonic::codegen::\1"),
    (r"tower_service::(\w+)", r"tonic::codegen::\1"),
    (r"rand_core::(?:.*::)?(\w+)", r"rand::\1"),
    (r"serde_core::(\w+)::(?:.*::)?(\w+)", r"serde::\1::\2"),
    (r"tokio::sync::(watch|mpsc|oneshot|broadcast)::(?:.*::)?(\w+)", r"tokio::sync::\1::\2"),
    (r"tokio::runtime::task::(?:.*::)?(\w+)", r"tokio::task::\1"),
    (r"(tokio|tokio_util)::(\w+)::(?:.*::)?(\w+)", r"\1::\2::\3"),
    (r"(prometheus_client|prost::encoding|tonic::service::interceptor)::.*", r"\g<0>"),
    (r"(rand::rngs|tonic::transport::server)::(?:.*::)?(\w+)", r"\1::\2"),
    (r"tonic::(body|client|codec|codegen|metadata|server|service|transport)::(?:.*::)?(\w+)", r"tonic::\1::\2"),
    (r"(arc_swap|axum|bytes|http|parking_lot|prost|smallvec|tokio_rustls|tonic)::(?:.*::)?(\w+)", r"\1::\2"),
]
PRELUDE = {"Box", "Clone", "Copy", "Default", "From", "Into", "Option", "Result", "Send", "String", "Sync", "Vec"}
# No program depends on these.
IGNORED_TRAITS = {"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
KEYWORDS = {"gen", "in", "match", "move", "ref", "type", "use", "where"}
# Stands for a type that the fixture cannot name; the compiler infers it.
HOLE = "«_»"


def variant(tagged: Json) -> tuple[str, Json]:
    """The name and the content of a value of one of rustdoc's enums."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def is_internal(item: Json) -> bool:
    """Whether it is a hidden member that only serves between the node and its inner crates."""
    is_inner = INNER_CRATES.search((item["span"] or {}).get("filename", ""))
    return bool(is_inner) and {"other": "#[doc(hidden)]"} in item["attrs"] and item["name"] not in RELEASED_HIDDEN


def identifier(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name


def listed(parts: Iterable[str], before: str, after: str = "") -> str:
    text = ", ".join(parts)
    return f"{before}{text}{after}" if text else ""


def indented(lines: Iterable[str]) -> list[str]:
    return [f"    {line}" for line in lines]


def scope(lines: list[str]) -> list[str]:
    return ["const _: () = {", *indented(lines), "};"]


class Crate:
    """One crate's JSON, and every public path in it."""

    def __init__(self, file: Path) -> None:
        self.json = json.loads(file.read_text())
        root = self.item(self.json["root"])
        self.exports = sorted(self.walk(root, root["name"]), key=lambda export: (export[0].count("::"), export[0]))

    def item(self, number: int) -> Json:
        return self.json["index"].get(str(number))

    def definition(self, number: int) -> str:
        return "::".join(self.json["paths"][str(number)]["path"])

    def walk(self, module: Json, path: str) -> Iterator[tuple[str, int]]:
        for item in map(self.item, module["inner"]["module"]["items"]):
            if item["visibility"] != "public":
                continue
            name, number = item["name"], item["id"]
            if use := item["inner"].get("use"):
                name, number = use["name"], use["id"]
                if use["is_glob"]:
                    yield from self.walk(self.item(number), path)
                    continue
            yield f"{path}::{identifier(name)}", number
            if (target := self.item(number)) and "module" in target["inner"]:
                yield from self.walk(target, f"{path}::{identifier(name)}")


class Types:
    """Writes a crate's types as Rust. Paths stand in «», so that `shorten` can import them."""

    def __init__(self, crate: Crate, public: dict[str, str], this: str = "Self", lifetime: str = "") -> None:
        self.crate, self.public, self.this, self.lifetime = crate, public, this, lifetime
        # The bounds written so far, by their subject and trait. They say which trait `T::Error` belongs to.
        self.bounded: dict[tuple[str, int], Json] = {}

    def within(self, this: str, lifetime: str = "") -> "Types":
        """The same with `this` for `Self`, and with `lifetime` for every lifetime."""
        return Types(self.crate, self.public, this, lifetime)

    def name(self, number: int) -> str | None:
        definition = self.crate.definition(number)
        found = (match.expand(path) for rule, path in FOREIGN if (match := re.fullmatch(rule, definition)))
        return self.public.get(definition) or next(found, None)

    def path(self, path: Json) -> str:
        name = self.name(path["id"])
        return f"«{name}»{self.arguments(path['args'])}" if name else HOLE

    def arguments(self, arguments: Json) -> str:
        kind, it = variant(arguments or "none")
        if kind == "parenthesized":
            return self.within(self.this).call(it["inputs"], it["output"])
        if kind != "angle_bracketed":
            return ""
        parts = []
        for kind, argument in map(variant, it["args"]):
            if kind == "lifetime":
                parts.append(self.lifetime or argument)
            else:
                parts.append(self.type(argument) if kind == "type" else argument["expr"])
        for constraint in it["constraints"]:
            kind, bound = variant(constraint["binding"])
            value = f" = {self.type(bound['type'])}" if kind == "equality" else f": {self.bounds(bound)}"
            parts.append(constraint["name"] + value)
        return listed(parts, "<", ">")

    def call(self, inputs: list[Json], output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def trait(self, bound: Json) -> str:
        binder = listed((parameter["name"] for parameter in bound["generic_params"]), "for<", "> ")
        return binder + ("?" if bound.get("modifier") == "maybe" else "") + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        kept = [(kind, it) for kind, it in map(variant, bounds) if kind != "use"]
        return " + ".join(self.trait(it) if kind == "trait_bound" else it for kind, it in kept)

    def type(self, type_: Json) -> str:
        match variant(type_):
            case "resolved_path", path:
                return self.path(path)
            case "generic" | "primitive", name:
                return self.this if name == "Self" else str(name)
            case "tuple", types:
                return f"({', '.join(map(self.type, types))}{',' * (len(types) == 1)})"
            case "slice", element:
                return f"[{self.type(element)}]"
            case "array", it:
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref", it:
                target, lifetime = self.type(it["type"]), self.lifetime or it["lifetime"]
                target = f"({target})" if target.startswith(("dyn ", "impl ")) and " + " in target else target
                return f"&{lifetime + ' ' if lifetime else ''}{'mut ' * it['is_mutable']}{target}"
            case "dyn_trait", it:
                return "dyn " + " + ".join([*map(self.trait, it["traits"]), *filter(None, [it["lifetime"]])])
            case "impl_trait", bounds:
                return f"impl {self.bounds(bounds)}"
            case "function_pointer", it:
                inputs = [input_ for _, input_ in it["sig"]["inputs"]]
                return "fn" + self.within(self.this).call(inputs, it["sig"]["output"])
            case "qualified_path", it:
                owner = self.type(it["self_type"])
                trait = it["trait"] if it["trait"]["path"] else self.bounded.get((owner, it["trait"]["id"]))
                return f"<{owner} as {self.path(trait)}>::{it['name']}" if trait else f"{owner}::{it['name']}"
        raise ValueError(f"unknown type {type_}")

    def generics(self, *all_generics: Json) -> tuple[str, str]:
        """The parameters in <> and the `where` clause."""
        lifetimes, others, clauses = [], [], []
        for generics in all_generics:
            for parameter in generics["params"]:
                name, (kind, it) = parameter["name"], variant(parameter["kind"])
                if kind == "lifetime":
                    lifetimes.append(name)
                    clauses += [f"{name}: {other}" for other in it["outlives"]]
                elif kind == "const":
                    others.append(f"const {name}: {self.type(it['type'])}")
                elif not it["is_synthetic"]:
                    others.append(f"{name}: {self.bounds(it['bounds'])}" if it["bounds"] else name)
            for kind, it in map(variant, generics["where_predicates"]):
                if kind == "bound_predicate":
                    subject = self.type(it["type"])
                    for trait in (each["trait_bound"]["trait"] for each in it["bounds"] if "trait_bound" in each):
                        self.bounded.setdefault((subject, trait["id"]), trait)
                    clauses.append(f"{subject}: {self.bounds(it['bounds'])}")
                else:
                    clauses.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        return listed(lifetimes + others, "<", ">"), listed(clauses, " where ")


def parameters(generics: Json, kinds: tuple[str, ...] = ("lifetime", "type", "const")) -> list[str]:
    named = (it for it in generics["params"] if not it["name"].startswith("impl "))
    return [it["name"] for it in named if variant(it["kind"])[0] in kinds]


def pin_function(types: Types, item: Json, owner: str, *outer_generics: Json) -> str:
    """A function with the same parameters that calls it, and expects its result."""
    function, name = item["inner"]["function"], identifier(item["name"])
    inputs = dict(
        zip("abcdefghijklmnopqrstuvwxyz", (types.type(it) for _, it in function["sig"]["inputs"]), strict=False)
    )
    arguments = ", ".join("inferred()" if HOLE in type_ else letter for letter, type_ in inputs.items())
    call = f"{owner}{listed(parameters(function['generics'], ('type', 'const')), '::<', '>')}({arguments})"
    result = types.type(function["sig"]["output"] or {"tuple": []})
    if result.startswith("impl ") and result.count("impl ") == 1:
        result, call = f"&(dyn {result.removeprefix('impl ').replace(' + «std::clone::Clone»', '')})", f"&{call}"
    elif "impl " in result:
        result = HOLE
    generics, where = types.generics(*outer_generics, function["generics"])
    if HOLE in generics + where:
        return f"/* `{name}` has a private bound. */"
    if function["header"]["is_async"]:
        # Whether a generic future is `Send` depends on its arguments.
        send = "" if generics or function["generics"]["params"] else " + Send"
        result, call = f"&(dyn Future<Output = {result}>{send})", f"&{call}"
    declared = ", ".join(f"{letter}: {type_}" for letter, type_ in inputs.items() if HOLE not in type_)
    return f"fn {name}{generics}({declared}){where} {{ let _: {result} = {call}; }}"


def pin_fields(types: Types, path: str, kind: Json, is_whole: bool) -> str:
    """A match arm that names the public fields of a struct or a variant, with their types."""
    shape, it = variant(kind)
    if it is None:
        return f"{path} => {{}}"
    every = [types.crate.item(number) for number in (it if shape == "tuple" else it["fields"])]
    fields = [field for field in every if field["visibility"] in ("public", "default") and not is_internal(field)]
    rest = [] if is_whole and fields == every else [".."]
    names = [f"f{field['name']}" if shape == "tuple" else identifier(field["name"]) for field in fields]
    if shape == "tuple":
        places = (f"f{field['name']}" if field in fields else "_" for field in every)
        pattern = f"({', '.join(places)})"
    else:
        pattern = f" {{ {', '.join(names + rest)} }}"
    expected = (f"&{types.type(field['inner']['struct_field'])}" for field in fields)
    checks = f"let _: ({', '.join(expected)},) = ({', '.join(names)},); " if fields else ""
    return f"{path}{pattern} => {{ {checks}}}"


def pin_type(types: Types, item: Json, path: str) -> list[str]:
    """The traits, fields or variants, methods and constants of a struct or an enum."""
    crate, (kind, it) = types.crate, variant(item["inner"])
    this = f"«{path}»{listed(parameters(it['generics']), '<', '>')}"
    is_closed = "non_exhaustive" not in item["attrs"]
    if kind == "struct":
        is_whole = is_closed and not GROWING_STRUCTS.match(path)
        arms = [pin_fields(types.within(this), f"«{path}»", it["kind"], is_whole)]
        arms = [arm for arm in arms if not arm.endswith("=> { }")]
    else:
        grows = bool(GROWING_ENUMS.match(path))
        arms = []
        for each in map(crate.item, it["variants"]):
            is_whole = not grows and "non_exhaustive" not in each["attrs"]
            name = f"«{path}»::{each['name']}"
            arms.append(pin_fields(types.within(this), name, each["inner"]["variant"]["kind"], is_whole))
        arms += ["_ => {}"] if grows or not is_closed else []
    generics, where = types.generics(it["generics"])
    lines = [f"fn _shape{generics}(it: &{this}){where} {{ match it {{", *indented(arms), "} }"] if arms else []

    traits, members = defaultdict(set), defaultdict(list)
    for block in (each["inner"]["impl"] for each in map(crate.item, it["impls"]) if not is_internal(each)):
        if not block["trait"]:
            owner = types.type(block["for"])
            for member in map(crate.item, block["items"]):
                name = f"<{owner}>::{identifier(member['name'])}"
                if member["visibility"] != "public" or is_internal(member):
                    continue
                if constant := member["inner"].get("assoc_const"):
                    type_ = types.within(owner).type(constant["type"])
                    members[owner].append(f"fn {member['name']}() {{ let _: {type_} = {name}; }}")
                else:
                    members[owner].append(pin_function(types.within(owner), member, name, block["generics"]))
        elif not (block["is_negative"] or block["blanket_impl"] or parameters(block["generics"], ("type", "const"))):
            owner = types.within("", "'static").type(block["for"])
            trait = types.within(owner, "'static").path(block["trait"])
            if HOLE not in owner + trait and block["trait"]["path"].split("::")[-1] not in IGNORED_TRAITS:
                traits[owner].add(trait)
    for each in members.values():
        # `Collection<List>` and `Collection<Set>` have methods of the same name.
        lines += scope(each) if len(members) > 1 else each
    bounds = (f"{owner}: {' + '.join(sorted(each))}" for owner, each in sorted(traits.items()))
    return [f"fn _traits(){listed(bounds, ' where ')} {{}}", *lines]


def pin_trait(types: Types, item: Json, path: str) -> list[str]:
    """Two implementations, of the required members and of all: a new required member or supertrait breaks them."""
    it = item["inner"]["trait"]
    required: list[str] = []
    provided: list[str] = []
    for member in map(types.crate.item, it["items"]):
        name, (kind, inner) = identifier(member["name"]), variant(member["inner"])
        if kind == "assoc_type":
            required.append(f"type {name} = <T as «{path}»>::{name};")
            continue
        generics, where = types.generics(inner["generics"])
        inputs = (f"{'self' if name == 'self' else '_'}: {types.type(it)}" for name, it in inner["sig"]["inputs"])
        output = f" -> {types.type(inner['sig']['output'])}" if inner["sig"]["output"] else ""
        line = f"fn {name}{generics}({', '.join(inputs)}){output}{where} {{ inferred() }}"
        # No program can override a method whose types it cannot name.
        if HOLE in line and inner["has_body"]:
            continue
        (provided if inner["has_body"] else required).append(line)
    has_types = any(line.startswith("type") for line in required)
    where = listed([f"Self: {types.bounds(it['bounds'])}"] if it["bounds"] else [], " where ")
    own = parameters(it["generics"])
    arguments = listed(own, "<", ">")
    trait = f"«{path}»{arguments}"
    lines = [f"fn _object{arguments}(_: &dyn {trait}) {{}}"] if it["is_dyn_compatible"] and not has_types else []
    for name, members in [("Required", required)] + [("All", required + provided)] * bool(provided):
        head = f"impl<T{f': {trait}' * has_types}{listed(own, ', ')}> {trait} for {name}<T>{where} {{"
        lines += [f"struct {name}<T>(T);", head, *indented(members), "}"]
    return lines


def pin(types: Types, path: str, number: int) -> list[str]:
    item, first = types.crate.item(number), types.name(number)
    if first != path or not item:
        is_type = types.crate.json["paths"][str(number)]["kind"] in ("struct", "enum")
        if is_type and first and not (item and parameters(variant(item["inner"])[1]["generics"])):
            return [f"fn _same(it: {path}) {{ let _: «{first}» = it; }}"]
        return []
    match variant(item["inner"]):
        case "struct" | "enum", _:
            return pin_type(types, item, path)
        case "trait", _:
            return pin_trait(types, item, path)
        case "function", _:
            return [pin_function(types, item, path)]
        case "constant" | "static", it:
            return [f"fn {item['name']}() {{ let _: {types.type(it['type'])} = {path}; }}"]
        case "type_alias", it:
            generics, arguments = types.generics(it["generics"])[0], listed(parameters(it["generics"]), "<", ">")
            type_ = types.type(it["type"])
            # An alias may leave out the bounds that its associated types need.
            bounds = sorted({f"{name}: {trait}" for name, trait in re.findall(r"<(\w+) as («.*?»)>", type_)})
            where = listed(bounds, " where ")
            return [f"fn _same{generics}(it: &{path}{arguments}){where} {{ let _: &{type_} = it; }}"]
    return []


def shorten(code: str) -> str:
    """Imports each path in «» whose last name is unique, and writes the others out."""
    paths = defaultdict(set)
    for path in re.findall(r"«(.*?)»", code):
        paths[path.split("::")[-1]].add(path)
    short = {"_": "_"}
    for name, each in paths.items():
        candidates = {path for path in each if path.startswith("std::")} if name in PRELUDE else each
        if len(candidates) == 1:
            short[candidates.pop()] = name
    imports = "".join(f"use {path};\n" for path, name in sorted(short.items()) if name not in PRELUDE | {"_"})
    return imports + "\n" + re.sub(r"«(.*?)»", lambda match: short.get(match[1], match[1]), code)


def main(release: str, source: Path, output: Path) -> None:
    crates = {name: Crate(source / f"shoal_{name}.json") for name in CRATES}
    # The path by which the fixture names an item: the shortest one in its own crate.
    public: dict[str, str] = {}
    for crate in crates.values():
        for path, number in crate.exports:
            if crate.item(number):
                public.setdefault(crate.definition(number), path)
    for name, crate in crates.items():
        lines = []
        for path, number in sorted(crate.exports):
            match pin(Types(crate, public), path, number):
                case []:
                    lines.append(f"const _: () = {{ use {path}; }};")
                case [line]:
                    lines.append(f"const _: () = {{ use {path} as _; {line} }};")
                case body:
                    lines += scope([f"use {path} as _;", *body])
        (output / f"{name}.rs").write_text(
            f"//! The public API of `shoal-{name}` at {release}. If this does not compile, mend the crate.\n"
            "//!\n"
            "//! @generated by `.ci/semver.sh --pin`. Do not edit it; the next release generates it anew.\n\n"
            "use super::inferred;\n" + shorten("\n".join(lines)) + "\n"
        )
        print(f"shoal-{name}: {len(crate.exports)} paths")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
