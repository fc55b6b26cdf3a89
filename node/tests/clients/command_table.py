#!/usr/bin/env python3
"""Compares COMMAND INFO, COMMAND DOCS and ACL CAT with those of Redis 8.8, for every command that both have.

It fails for a difference that `STATED` lacks, and for an entry there that is no difference. RESP.md has the same list for users.
It starts its own servers, as `differential.py` does.
"""

import sys

import servers

NO_PATTERNS = "Shoal has no patterns in BY and GET, which name further keys in Redis"
ONLY_REDIS = "Shoal has the options of streams that Redis and Valkey share"
STATED = {
    ("client|tracking", "tokens"): "Shoal refuses REDIRECT",
    ("cluster|slot-stats", "tokens"): "Shoal has one metric, KEY-COUNT",
    ("debug", "tokens"): "Shoal has only SLEEP",
    ("hotkeys|get", "arity"): "Shoal takes COUNT",
    ("hotkeys|get", "tokens"): "Shoal takes COUNT",
    ("slowlog|get", "tokens"): "Shoal takes DETAILS",
    ("sort", "key specifications"): NO_PATTERNS,
    ("sort_ro", "key specifications"): NO_PATTERNS,
    ("xadd", "tokens"): ONLY_REDIS,
    ("xreadgroup", "key specifications"): "it changes the stream, so its user needs write access",
    ("xreadgroup", "tokens"): ONLY_REDIS,
    ("xtrim", "tokens"): ONLY_REDIS,
    ("zscan", "tokens"): "Shoal takes NOSCORES, as Valkey does",
}


def plain(reply):
    """The reply with text for all strings, and lists and dictionaries for aggregates."""
    if isinstance(reply, bytes):
        return reply.decode()
    if isinstance(reply, str):
        return reply[1:]
    parts = [plain(part) for part in reply[1:]]
    return dict(zip(parts[::2], parts[1::2], strict=True)) if reply[0] == "%" else parts


def tokens(arguments):
    return {token for it in arguments for token in [it.get("token"), *tokens(it.get("arguments", []))] if token}


def facts(port):
    """For each command and subcommand, its facts by name."""
    connection = servers.connect(port, protocol=3)

    def ask(*words):
        return plain(connection.frames(words)[0])

    members = {category: set(ask("ACL", "CAT", category)) for category in ask("ACL", "CAT")}
    infos, docs, found = ask("COMMAND"), ask("COMMAND", "DOCS"), {}
    for name, arity, flags, first, last, step, categories, _tips, specifications, subcommands in infos:
        infos.extend(subcommands)
        docs.update(docs[name].get("subcommands", {}))
        found[name] = {
            "arity": arity,
            "flags": flags,
            "keys": [first, last, step],
            "categories": categories,
            "key specifications": [{field: it for field, it in each.items() if field != "notes"} for each in specifications],
            "ACL CAT": sorted(category for category, names in members.items() if name in names),
            "group": docs[name]["group"],
            "tokens": sorted(tokens(docs[name].get("arguments", []))),
        }
    return found


def main():
    with servers.shoal(1) as [shoal], servers.redis() as redis:
        ours, theirs = facts(shoal), facts(redis)
    shared = sorted(ours.keys() & theirs.keys())
    differences = {(name, fact) for name in shared for fact in ours[name] if ours[name][fact] != theirs[name][fact]}
    for name, fact in sorted(differences - STATED.keys()):
        print(f"{name}: {fact}: Shoal {ours[name][fact]}, Redis {theirs[name][fact]}")
    for name, fact in sorted(STATED.keys() - differences):
        print(f"{name}: {fact}: stated, but no difference")
    print(f"{len(shared)} commands and subcommands compared, {len(differences)} differences, {len(STATED)} stated")
    return int(differences != STATED.keys() or len(shared) < 250)


if __name__ == "__main__":
    sys.exit(main())
