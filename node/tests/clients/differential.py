"""Sends the same random commands to Shoal and to Redis or Valkey, and prints where they differ.

    differential.py [--rounds N] [--seed N] [--family NAME]... SHOAL_PORT PEER_PORT...

All servers listen on 127.0.0.1. Peers differ from each other in corners, so Shoal has to agree with one of them. Half of the
rounds are transactions, in which Shoal runs plain commands by other code, and half use RESP3. Only keys that begin with
{differential} change. The family `fields` needs Redis 8 or Valkey 9.

Of a command on collections with several faults, Shoal may name another one than Redis. Such rounds are listed, and pass.
"""

import argparse
import random
import socket
import sys

KEYS = ["{differential}" + name for name in "abc"]
EXTREMES = [2**63 - 1, -(2**63), "x", "", "01"]
# Instants, whose answers do not depend on the moment. Floats are binary fractions, which long doubles add exactly.
WORDS = {
    "key": KEYS,
    "value": ["", "0", "7", "-3", "1.5", "text", "\xff" * 19, "\0" * 17 + "\x10", " 1"],
    "number": [*range(-20, 20), -200, 70, 127, 128, 255, *EXTREMES],
    "offset": [*range(20), 63, 64, 150, -1, "x"],
    "float": ["1", "-0.25", "2.5e2", ".5", "+3.", "inf", "nan", "1 ", ""],
    "at": [4_000_000_000, 4_000_000_001, 4_100_000_000, 1, 0, "x"],
    "bit": [0, 1, 0, 1, 2, "x"],
    "unit": ["BIT", "BYTE", "bit", "x"],
    "type": ["i1", "u1", "i5", "u8", "i8", "u63", "i64", "u64"],
    "place": [0, 1, 7, 30, "#0", "#2", -1],
    "mode": ["WRAP", "SAT", "FAIL", "SAT", "FAIL", "x"],
    "field": ["GET type place", "SET type place number", "INCRBY type place number", "OVERFLOW mode"],
    "option": ["NX", "XX", "GET", "IFEQ value", "KEEPTTL", "EXAT at", "PERSIST"],
    "condition": ["NX", "XX", "GT", "LT"],
    "operator": ["AND", "OR", "XOR", "NOT", "x"],
    "name": ["a", "b", "c", "d", "1", "10", "-2", ""],
    "index": [*range(-5, 6)] * 3 + [100, -100, 2**63 - 1, "x"],
    "count": [0, 1, 2, 3, 9] * 3 + [-1, "x"],
    "score": [0, 1, 1, 2, -3, "2.5", "1e3", "inf", "-inf"] * 3 + ["nan", "x"],
    "bound": [0, 1, "(1", "2.5", "(2.5", "-inf", "+inf", "(inf"] * 3 + ["x"],
    "lex": ["-", "+", "[a", "(a", "[c", "(c", "[", "[1"] * 3 + ["x"],
    "side": ["LEFT", "RIGHT"] * 9 + ["x"],
    "end": ["MIN", "MAX"] * 9 + ["x"],
    "adding": ["NX", "XX", "GT", "LT", "CH", "INCR"],
    "ranging": ["REV", "WITHSCORES", "LIMIT count index"],
    "combining": ["WEIGHTS score score", "AGGREGATE end", "AGGREGATE SUM", "WITHSCORES"],
    "finding": ["RANK index", "COUNT count", "MAXLEN count"],
    "sorting": ["ALPHA", "ALPHA", "DESC", "LIMIT index index", "STORE key", "GET #"],
    "lasting": ["EXAT at", "EXAT at", "PERSIST", "KEEPTTL"],
    "fields": ["FIELDS 1 name", "FIELDS 2 name name"] * 9 + ["FIELDS 2 name", "FIELDS 0 name"],
    # At exactly 180 degrees, the score of Redis overflows its 52 bits.
    "east": [n / 7 for n in range(-1280, 1260)],
    "north": [n / 7 for n in range(-595, 605)],
    "length": [0, 900, 5000, 9000, 30000] * 4 + [-1, "x"],
    "measure": ["km", "KM", "mi", "mi", "m", "ft"] * 3 + ["x"],
    "centre": ["FROMMEMBER name", "FROMLONLAT east north"],
    "shape": ["BYRADIUS length measure", "BYBOX length length measure"],
    "searching": ["DESC", "COUNT count", "WITHDIST", "WITHHASH", "WITHCOORD"],
}
# Words whose choices are patterns themselves.
PHRASES = "field option ranging combining finding sorting lasting fields centre shape searching".split()
# A command may end before each comma.
STRINGS = """SET key value , option , option , option; SETNX key value; GETSET key value; GETDEL key; DELIFEQ key value
MSET key value , key value; MSETNX key value , key value; APPEND key value; SETRANGE key offset value; STRLEN key
GETRANGE key number number; GETEX key , option; INCR key; DECR key; INCRBY key number; DECRBY key number
INCRBYFLOAT key float; SETBIT key offset bit; GETBIT key offset; BITCOUNT key , number number , unit
BITPOS key bit , number , number , unit; BITOP operator key key , key; BITFIELD key field , field , field
BITFIELD key OVERFLOW mode field field; BITFIELD_RO key , field; COPY key key , REPLACE; RENAME key key; RENAMENX key key
DEL key , key; EXISTS key , key; TYPE key; EXPIREAT key at , condition , condition; PERSIST key; EXPIRETIME key
"""
HASHES = """HSET key name value , name value; HMSET key name value , name; HSETNX key name value; HGET key name; HLEN key
HMGET key name , name; HDEL key name , name; HEXISTS key name; HSTRLEN key name; HGETALL key; HKEYS key; HVALS key
HINCRBY key name number; HINCRBYFLOAT key name float; HRANDFIELD key 9 , WITHVALUES; HSCAN key 0 , MATCH name , NOVALUES
"""
FIELDS = """HEXPIREAT key at fields; HEXPIREAT key at condition fields; HPEXPIRE key 0 condition fields; HPERSIST key fields
HEXPIRETIME key fields; HPEXPIRETIME key fields; HGETDEL key fields; HGETEX key fields; HGETEX key lasting fields
HSETEX key lasting FIELDS 1 name value; HSETEX key FNX FIELDS 2 name value name value; HSETEX key FXX lasting FIELDS 1 name value
HSET key name value; HINCRBY key name 1; HINCRBYFLOAT key name 1; COPY key key REPLACE
"""
SETS = """SADD key name , name; SREM key name , name; SCARD key; SISMEMBER key name; SMISMEMBER key name , name; SMEMBERS key
SMOVE key key name; SPOP key 9; SPOP key 0; SRANDMEMBER key 9; SDIFF key , key , key; SINTER key , key; SUNION key , key
SDIFFSTORE key key , key; SINTERSTORE key key , key; SUNIONSTORE key key , key; SINTERCARD 2 key key , LIMIT count
SINTERCARD count key key; SSCAN key 0 MATCH name; SORT key , sorting , sorting
"""
SORTED_SETS = """ZADD key score name , score name; ZADD key adding score name , score name; ZADD key adding adding score name
ZINCRBY key score name; ZREM key name , name; ZCARD key; ZSCORE key name; ZMSCORE key name , name; ZRANK key name , WITHSCORE
ZREVRANK key name , WITHSCORE; ZCOUNT key bound bound; ZRANGE key index index , ranging; ZREVRANGE key index index , WITHSCORES
ZRANGE key bound bound BYSCORE , ranging , ranging; ZRANGEBYSCORE key bound bound , ranging; ZPOPMIN key , count
ZREVRANGEBYSCORE key bound bound , ranging; ZRANGESTORE key key index index , ranging; ZREMRANGEBYRANK key index index
ZREMRANGEBYSCORE key bound bound; ZPOPMAX key , count; ZMPOP 2 key key end , COUNT count; ZRANDMEMBER key 9 , WITHSCORES
ZUNION 2 key key , combining , combining; ZINTER 2 key key , combining , combining; ZDIFF count key key , WITHSCORES
ZUNIONSTORE key 2 key key , combining; ZINTERSTORE key 2 key key , combining; ZDIFFSTORE key 2 key key; ZSCAN key 0 , MATCH name
ZINTERCARD 2 key key , LIMIT count; BZPOPMIN key key 0.01; BZPOPMAX key 0.01; BZMPOP 0.01 1 key end , COUNT count
"""
NAMES = """ZLEXCOUNT key lex lex; ZRANGEBYLEX key lex lex , ranging; ZREVRANGEBYLEX key lex lex , ranging
ZRANGE key lex lex BYLEX , ranging , ranging; ZREMRANGEBYLEX key lex lex; SORT key , sorting , sorting
"""
LISTS = """LPUSH key name , name; RPUSH key name , name; LPUSHX key name , name; RPUSHX key name; LPOP key , count; LLEN key
RPOP key , count; LINDEX key index; LSET key index name; LRANGE key index index; LTRIM key index index; LREM key index name
LINSERT key BEFORE name name; LINSERT key AFTER name name; LPOS key name , finding , finding; LMOVE key key side side
RPOPLPUSH key key; LMPOP 2 key key side , COUNT count; BLPOP key key 0.01; BRPOP key 0.01; BLMOVE key key side side 0.01
BRPOPLPUSH key key 0.01; BLMPOP 0.01 count key side; SORT key , sorting , sorting; SORT_RO key , sorting
"""
# Without the key, Redis leaves the radius of GEORADIUSBYMEMBER unchecked. Shoal checks it, so that one is valid here.
PLACES = """GEOADD key east north name , east north name; GEOADD key adding east north name; GEODIST key name name , measure
GEOHASH key , name , name; GEOPOS key , name , name; GEOSEARCH key centre shape ASC , searching , searching
GEOSEARCHSTORE key key centre shape , searching; GEORADIUS key east north length measure ASC , searching , STORE key
GEORADIUSBYMEMBER_RO key name 9000 km ASC , searching
"""
SKETCHES = "PFADD key , name , east; PFCOUNT key , key; PFMERGE key , key , key"

HASH = "HSET key name value name value , name value"
LIST = "RPUSH key name , name name , name name"
# Each family has its commands, those that fill a key, and those that read it back.
FAMILIES = {
    "strings": (STRINGS, "SET key value", "GET key"),
    "mistyped": (STRINGS, LIST, "LRANGE key 0 -1; GET key"),
    "hashes": (HASHES, HASH, "HGETALL key"),
    "fields": (FIELDS, f"{HASH}; HEXPIREAT key 4000000001 FIELDS 3 a b 1", "HGETALL key; HPEXPIRETIME key FIELDS 4 a b c d"),
    "sets": (SETS, "SADD key name , name name , name name", "SMEMBERS key; LRANGE key 0 -1"),
    "sorted": (SORTED_SETS, "ZADD key score name , score name score name , score name", "ZRANGE key 0 -1 WITHSCORES"),
    "names": (NAMES, "ZADD key 0 name , 0 name 0 name , 0 name", "ZRANGE key 0 -1"),
    "lists": (LISTS, LIST, "LRANGE key 0 -1"),
    "places": (PLACES, "GEOADD key" + " east north name" * 5, "ZRANGE key 0 -1 WITHSCORES"),
    "sketches": (SKETCHES, "PFADD key , name name ," + " east" * 200, "PFCOUNT key"),
}
UNORDERED = "HGETALL HKEYS HVALS HRANDFIELD SMEMBERS SPOP SRANDMEMBER SDIFF SINTER SUNION ZRANDMEMBER".split()


def patterns(text):
    return text.strip().replace("\n", "; ").split("; ")


def draw(pattern):
    words = []
    for word in pattern.split():
        if word == ",":
            if random.random() < 0.3:
                break
        elif word in PHRASES:
            words += draw(random.choice(WORDS[word]))
        else:
            words.append(str(random.choice(WORDS.get(word, [word]))))
    return words


def draw_each(text, key):
    return [draw(pattern.replace("key", key)) for pattern in patterns(text)]


def draw_setup(filling):
    """Most keys get the family's type; some get another, or none."""
    setup = [["DEL", *KEYS]]
    for key in KEYS:
        [text] = random.choices([filling, "DEL key", "SET key value", "SADD key a 1"], [14, 4, 1, 1])
        setup += draw_each(text + random.choice(["", "; EXPIREAT key 4000000001"]), key)
    return setup


def in_order(command, answer):
    """Sorts an answer whose order Redis leaves open."""
    if command[0] not in UNORDERED or not isinstance(answer, list):
        return answer
    kind, *items = answer
    if (command[0] == "HGETALL" or command[-1].startswith("WITH")) and all(isinstance(item, bytes) for item in items):
        items = zip(items[::2], items[1::2])
    return [kind, *sorted(items)]


def is_error(answer):
    return isinstance(answer, str) and answer.startswith("-")


class Server:
    def __init__(self, port, protocol):
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=60).makefile("rwb")
        self.ask(["HELLO", protocol])

    def ask(self, *commands):
        for words in commands:
            text = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
            self.stream.write(text.encode("latin-1"))
        self.stream.flush()
        return [in_order(command, self.reply()) for command in commands]

    def reply(self):
        line = self.stream.readline().decode("latin-1").rstrip()
        if line[0] not in "$*~%" or line[1:] == "-1":
            return line
        size = int(line[1:]) * (2 if line[0] == "%" else 1)
        return self.stream.read(size + 2)[:-2] if line[0] == "$" else [line[0], *(self.reply() for _ in range(size))]

    def round(self, setup, command, reads, is_transaction):
        """The answer to the command, and the keys afterwards."""
        self.ask(*setup)
        if is_transaction:
            _, queued, _, answers = self.ask(["MULTI"], command, ["EXISTS", *KEYS], ["EXEC"])
            answer = in_order(command, answers[1]) if queued == "+QUEUED" else queued
        else:
            [answer] = self.ask(command)
        return answer, self.ask(*reads)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--rounds", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--family", action="append", choices=FAMILIES)
    parser.add_argument("ports", type=int, nargs="+")
    options = parser.parse_args()
    random.seed(options.seed)
    servers, differences = {protocol: [Server(port, protocol) for port in options.ports] for protocol in "23"}, 0
    families = [FAMILIES[name] for name in options.family or FAMILIES]
    cases = [(pattern, *rest) for commands, *rest in families for pattern in patterns(commands)]
    for turn in range(options.rounds):
        (pattern, filling, reading), protocol = random.choice(cases), random.choice("23")
        setup, command = draw_setup(filling), draw(pattern)
        reads = [read for key in KEYS for read in draw_each(f"{reading}; PEXPIRETIME key", key)]
        ours, *theirs = (server.round(setup, command, reads, turn % 2) for server in servers[protocol])
        if ours in theirs:
            continue
        errors = {answer for answer, keys in theirs if is_error(answer) and keys == ours[1]}
        if errors and is_error(ours[0]) and filling != FAMILIES["strings"][1]:
            print("another error:", command, ours[0], errors)
        else:
            differences += 1
            print(command, f"in RESP{protocol}{' and MULTI' * (turn % 2)} after {setup[1:]}", ours, *theirs, sep="\n    ")
    print(f"{differences} of {options.rounds} rounds differ")
    sys.exit(differences > 0)


main()
