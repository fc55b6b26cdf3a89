"""Draws sequences of commands whose answers depend neither on the moment nor on chance."""

from dataclasses import dataclass

KEYS = ["<a>", "<b>", "<c>"]
EXTREMES = [2**63 - 1, -(2**63), "x", "", "01"]
# The sizes of large values, and how many a sequence has at most.
SIZES, LARGE_VALUES = [1_500, 5_000, 70_000, 300_000], 4
# The elements of a huge collection, of which one command takes three at most.
HUGE_SIZE, HUGE_VALUES = 2_900_000, 7
WORDS = {
    "key": KEYS,
    "value": ["", "0", "7", "-3", "1.5", "text", "\xff" * 19, "\0" * 17 + "\x10", " 1"],
    # The first two are those of "7" and "text".
    "digest": ["06eed105b82285fa", "4769fd1c60e8a611", "0" * 16],
    "number": [*range(-20, 20), -200, 70, 127, 128, 255, *EXTREMES],
    "offset": [*range(20), 63, 64, 150, 200_000, -1, "x"],
    "float": ["1", "-0.25", "2.5e2", ".5", "+3.", "inf", "nan", "1 ", ""],
    "at": [4_000_000_000, 4_000_000_001, 4_100_000_000] * 2 + [1, 0, -1, 2**63 - 1, "x"],
    "instant": [4_000_000_000_000, 4_000_000_000_499, 4_000_000_000_500] * 2 + [1, 0, "x"],
    "seconds": [100_000, 200_000] * 3 + [0, -1, "x"],
    "millis": [300_000_000, 400_000_000] * 3 + [0, -1],
    "bit": [0, 1, 0, 1, 2, "x"],
    "unit": ["BIT", "BYTE", "bit", "x"],
    "type": ["i1", "u1", "i5", "u8", "i8", "u63", "i64", "u64"],
    "place": [0, 1, 7, 30, "#0", "#2", -1],
    # The BITFIELD of Redis saturates at the wrong end near -2^63.
    "amount": [*range(-20, 20), -200, 70, 127, 128, 255, 2**62, -(2**62), "x"],
    "mode": ["WRAP", "SAT", "FAIL", "SAT", "FAIL", "x"],
    "condition": ["NX", "XX", "GT", "LT"],
    "operator": ["AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE", "x"],
    "name": ["a", "b", "c", "d", "1", "10", "-2", ""],
    "index": [*range(-5, 6)] * 3 + [100, -100, 2**63 - 1, "x"],
    # The LSET of Redis overflows at larger ones.
    "position": [*range(-5, 6), 100, "x"],
    "count": [0, 1, 2, 3, 9] * 3 + [-1, "x"],
    "score": [0, 1, 1, 2, -3, "2.5", "1e3", "inf", "-inf"] * 3
    + ["nan", "x", "", "1e400", "-0", "0.1", "0.00001", "1e-7", "12345.123456789", "1798263000123456789", "5e18", "-1e300"],
    "bound": [0, 1, "(1", "2.5", "(2.5", "-inf", "+inf", "(inf"] * 3 + ["x", "", "(", " 1", "1e400", "nan"],
    "lex": ["-", "+", "[a", "(a", "[c", "(c", "[", "[1"] * 3 + ["x"],
    "side": ["LEFT", "RIGHT"] * 9 + ["x"],
    "end": ["MIN", "MAX"] * 9 + ["x"],
    "adding": ["NX", "XX", "GT", "LT", "CH", "INCR"],
    # Redis's searches miss most members at exactly 180 degrees.
    "east": [n / 7 for n in range(-1280, 1260)],
    "north": [n / 7 for n in range(-595, 605)],
    "length": [0, 900, 5000, 9000, 30000] * 4 + [-1, "x"],
    "measure": ["km", "KM", "mi", "mi", "m", "ft"] * 3 + ["x"],
    "id": [f"{millis}-{sequence}" for millis in (1, 2, 5, 9) for sequence in (0, 1)] * 3 + [0, 2, 7, "0-1", "-", "1-x", ""],
    "new": ["1-*", "2-*", "5-*", "9-*", "9-*", "9-*", "9-*", "5-1", 7, 0, "0-*", "x-*"],
    "edge": ["-", "+", 2, 5, "(2", "(2-0", "(5-1", "9-0"] * 3 + ["(-", "(0-0", "x"],
    "group": ["g"] * 6 + ["h"],
    "consumer": ["c", "d", ""],
    "idle": [0, 0, 0, 10**9, -1, "x"],
    "numbers": ["return {redis.call('echo', ARGV[1] * 1.5), redis.call('echo', ARGV[1] / 3)}"],
    "factor": [0, "-0", 2, "0.1", "1e-6", "1e15", "2e18", "1e19", "1e300", "inf"],
}
# Words whose choices are patterns themselves.
PHRASES = {
    "field": ["GET type place", "SET type place amount", "INCRBY type place amount", "OVERFLOW mode"],
    "timing": ["EXAT at", "PXAT instant", "EX seconds", "PX millis"],
    "option": ["NX", "XX", "GET", "KEEPTTL", "PERSIST", "timing", "timing"],
    "storing": ["NX", "XX", "GET", "KEEPTTL", "EX seconds", "PXAT 4000000000000"],
    "comparison": ["IFEQ value", "IFNE value", "IFDEQ digest", "IFDNE digest"],
    "bounding": ["BYINT number", "LBOUND number", "UBOUND number", "SATURATE", "SATURATE", "timing", "PERSIST", "ENX"],
    "ranging": ["REV", "WITHSCORES", "LIMIT count index"],
    "combining": ["WEIGHTS score score", "AGGREGATE end", "AGGREGATE SUM", "AGGREGATE COUNT", "WITHSCORES"],
    "finding": ["RANK index", "COUNT count", "MAXLEN count"],
    "sorting": ["ALPHA", "ALPHA", "DESC", "LIMIT index index", "STORE key", "GET #"],
    "lasting": ["timing", "timing", "PERSIST", "KEEPTTL"],
    "fields": ["FIELDS 1 name", "FIELDS 2 name name"] * 9 + ["FIELDS 2 name", "FIELDS 0 name", "FIELDS 1 name name", "x 1 a"],
    "scanning": ["MATCH name", "MATCH [a-c1]*", "NOVALUES", "x"],
    "centre": ["FROMMEMBER name", "FROMLONLAT east north"],
    "shape": ["BYRADIUS length measure", "BYBOX length length measure"],
    "trimming": ["MAXLEN count", "MAXLEN = count", "MINID id", "NOMKSTREAM", "LIMIT count"],
    "counting": ["COUNT count", "COUNT count", "BLOCK 1", "x"],
    "claiming": ["FORCE", "JUSTID", "RETRYCOUNT count", "LASTID id", "TIME 0 JUSTID", "x"],
    "searching": ["DESC", "COUNT count", "WITHDIST", "WITHHASH", "WITHCOORD"],
}
# A command may end before each comma. `data` and `item` are a value and a name that may be large. Counts of 999 take all elements.
# GT and LT go with instants only: of two equal durations, the moment would decide.
ANY_TYPE = """DEL key , key; UNLINK key; EXISTS key , key; TOUCH key; TYPE key; COPY key key , REPLACE; RENAME key key; RENAMENX key key
EXPIREAT key at , condition , condition; PEXPIREAT key instant , condition; EXPIRE key seconds , NX; PEXPIRE key millis , XX
PERSIST key; EXPIRETIME key; PEXPIRETIME key; TTL key; PTTL key; DELEX key; MOVE key 1
"""
STRINGS = """SET key data; SET key data option , option , option; SET key data comparison , GET , timing; SETNX key data; GET key
SETEX key seconds data; PSETEX key millis data; GETSET key data; GETDEL key; DELEX key comparison; DIGEST key; MGET key , key
MSET key data , key value; MSETNX key value , key value; MSETEX 2 key data key value , storing , storing; MSETEX count key value
APPEND key data; SETRANGE key offset value; STRLEN key; GETRANGE key number number; GETEX key , option
"""
COUNTERS = """INCR key; DECR key; INCRBY key number; DECRBY key number; INCRBYFLOAT key float; SET key number; GET key
INCREX key , bounding , bounding , bounding , bounding; INCREX key BYFLOAT float , bounding , bounding , bounding
"""
BITMAPS = """SETBIT key offset bit; GETBIT key offset; BITCOUNT key , number number , unit; BITPOS key bit , number , number , unit
BITOP operator key key , key , key; BITFIELD key field , field , field; BITFIELD key OVERFLOW mode field field
BITFIELD_RO key , field; GET key
"""
HASHES = """HSET key name data , name value; HMSET key name value , name; HSETNX key name data; HGET key name; HLEN key
HMGET key name , name; HDEL key name , name; HEXISTS key name; HSTRLEN key name; HGETALL key; HKEYS key; HVALS key
HINCRBY key name number; HINCRBYFLOAT key name float; HRANDFIELD key 999 , WITHVALUES; HSCAN key 0 COUNT 999 , scanning
"""
FIELDS = """HEXPIREAT key at fields , condition; HPEXPIREAT key instant condition fields; HPEXPIRE key 0 condition fields
HEXPIRE key seconds fields; HPERSIST key fields; HEXPIRETIME key fields; HPEXPIRETIME key fields; HTTL key fields
HPTTL key fields; HGETDEL key fields; HGETEX key fields , lasting; HGETEX key lasting fields; HSETEX key lasting FIELDS 1 name data
HSETEX key FNX FIELDS 2 name value name value , lasting; HSETEX key FXX lasting FIELDS 1 name value , FNX; HSET key name value
HINCRBY key name 1; HINCRBYFLOAT key name 1; HDEL key name; HLEN key
"""
SETS = """SADD key item , name; SREM key name , name; SCARD key; SISMEMBER key name; SMISMEMBER key name , name; SMEMBERS key
SMOVE key key name; SPOP key 999; SPOP key 0; SRANDMEMBER key 999; SDIFF key , key , key; SINTER key , key; SUNION key , key
SDIFFSTORE key key , key; SINTERSTORE key key , key; SUNIONSTORE key key , key; SINTERCARD 2 key key , LIMIT count
SINTERCARD count key key; SSCAN key 0 COUNT 999 , scanning; SORT key , sorting , sorting
"""
SORTED_SETS = """ZADD key score item , score name; ZADD key adding score name , score name; ZADD key adding adding score name
ZINCRBY key score name; ZREM key name , name; ZCARD key; ZSCORE key name; ZMSCORE key name , name; ZRANK key name , WITHSCORE
ZREVRANK key name , WITHSCORE; ZCOUNT key bound bound; ZRANGE key index index , ranging; ZREVRANGE key index index , WITHSCORES
ZRANGE key bound bound BYSCORE , ranging , ranging; ZRANGEBYSCORE key bound bound , ranging; ZPOPMIN key , count
ZREVRANGEBYSCORE key bound bound , ranging; ZRANGESTORE key key index index , ranging; ZREMRANGEBYRANK key index index
ZREMRANGEBYSCORE key bound bound; ZPOPMAX key , count; ZMPOP 2 key key end , COUNT count; ZRANDMEMBER key 999 , WITHSCORES
ZUNION 2 key key , combining , combining; ZINTER 2 key key , combining , combining; ZDIFF 2 key key , WITHSCORES
ZUNIONSTORE key 2 key key , combining; ZINTERSTORE key 2 key key , combining; ZDIFFSTORE key 2 key key; ZMPOP count key end
ZINTERCARD 2 key key , LIMIT count; BZPOPMIN key key 0.001; BZPOPMAX key 0.001; BZMPOP 0.001 1 key end , COUNT count
ZDIFF count key key; ZSCAN key 0 COUNT 999 , scanning; EVAL numbers 0 factor
"""
NAMES = """ZLEXCOUNT key lex lex; ZRANGEBYLEX key lex lex , ranging; ZREVRANGEBYLEX key lex lex , ranging
ZRANGE key lex lex BYLEX , ranging , ranging; ZREMRANGEBYLEX key lex lex; SORT_RO key , sorting , sorting
"""
LISTS = """LPUSH key item , name; RPUSH key item , name; LPUSHX key name , name; RPUSHX key name; LPOP key , count; LLEN key
RPOP key , count; LINDEX key index; LSET key position item; LRANGE key index index; LTRIM key index index; LREM key index name
LINSERT key BEFORE name name; LINSERT key AFTER name name; LPOS key name , finding , finding; LMOVE key key side side
RPOPLPUSH key key; LMPOP 2 key key side , COUNT count; LMPOP count key side; BLPOP key key 0.001; BRPOP key 0.001
BLMOVE key key side side 0.001; BRPOPLPUSH key key 0.001; BLMPOP 0.001 count key side; SORT key , sorting , sorting
"""
PLACES = """GEOADD key east north name , east north name; GEOADD key adding east north name; GEODIST key name name , measure
GEOHASH key , name , name; GEOPOS key , name , name; GEOSEARCH key centre shape ASC , searching , searching
GEOSEARCHSTORE key key centre shape , searching; GEORADIUS key east north length measure ASC , searching , STORE key
GEORADIUSBYMEMBER_RO key name length measure ASC , searching
"""
STREAMS = """XADD key new name data , name value; XADD key trimming new name value; XADD key new name; XLEN key; XDEL key id , id
XRANGE key edge edge , COUNT count; XREVRANGE key edge edge , COUNT count; XTRIM key trimming , trimming; XINFO GROUPS key
XSETID key id , ENTRIESADDED 999 , MAXDELETEDID id; XREAD STREAMS key id; XREAD counting STREAMS key key id id; XREAD STREAMS key $
XGROUP CREATE key group id , MKSTREAM; XGROUP CREATE key group $ , ENTRIESREAD count; XGROUP SETID key group id; XGROUP DESTROY key h
XGROUP CREATECONSUMER key group consumer; XGROUP DELCONSUMER key group consumer; XACK key group id , id; XPENDING key group
"""
GROUPS = """XREADGROUP GROUP group consumer counting STREAMS key >; XREADGROUP GROUP group consumer STREAMS key id; XACK key group id
XREADGROUP GROUP group consumer COUNT 1 NOACK STREAMS key >; XREADGROUP GROUP g consumer COUNT 2 STREAMS key >; XINFO GROUPS key
XCLAIM key group consumer idle id , id , claiming; XAUTOCLAIM key group consumer idle edge , COUNT count , JUSTID; XDEL key id
XPENDING key group; XPENDING key group edge edge count , consumer; XADD key new name value; XTRIM key MAXLEN count
"""
SKETCHES = "PFADD key , item , east; PFCOUNT key , key; PFMERGE key , key , key"

HASH = "HSET key name data name value , name value"
# Each family has its commands, those that fill a key, and an element of a long collection.
FAMILIES = {
    "strings": (STRINGS, "SET key data", ""),
    "counters": (COUNTERS, "SET key number", ""),
    "bitmaps": (BITMAPS, "SET key data", ""),
    "hashes": (HASHES, HASH, "east value"),
    "fields": (FIELDS, "HSETEX key EXAT 4000000001 FIELDS 3 a data b value 1 value", ""),
    "sets": (SETS, "SADD key item name , name name", "east"),
    "sorted": (SORTED_SETS, "ZADD key index item 1 name , score name , score name", "north east"),
    "names": (NAMES, "ZADD key 0 item 0 name , 0 name 0 name", "0 east"),
    "lists": (LISTS, "RPUSH key item name , name name", "name"),
    "places": (PLACES, "GEOADD key" + " east north name" * 3, ""),
    "streams": (STREAMS, "XADD key new name data", "name value"),
    "groups": (GROUPS, "XGROUP CREATE key g 0 MKSTREAM & " + " & ".join(f"XADD key {at}-* a value" for at in "11225"), ""),
    "sketches": (SKETCHES, "PFADD key name name", "east north"),
}
OTHER_TYPES = ["SET key value", "SADD key a 1", "RPUSH key 2 1", "HSET key a 1"]
# Their keys must share a slot.
ONE_SLOT = {"BITOP", "BLMOVE", "BRPOPLPUSH", "COPY", "LMOVE", "LMPOP", "MSETEX", "MSETNX", "RENAME", "RENAMENX", "RPOPLPUSH", "ZMPOP"}


@dataclass(frozen=True)
class Step:
    """Commands that go to one node: as a `pipeline`, in `MULTI`, or in a `script`. A pipeline of one is a single command."""

    form: str
    node: int
    commands: list


@dataclass(frozen=True)
class Sequence:
    protocol: int
    # At QUORUM each step has its own node. At the default levels all use one connection.
    is_quorum: bool
    has_one_slot: bool
    has_events: bool
    # It decides the slots, and so which nodes are owners.
    tag: int
    steps: list
    is_huge: bool


def patterns(text):
    return text.strip().replace("\n", "; ").split("; ")


class Author:
    """Draws one sequence."""

    def __init__(self, random, family, is_single_slot):
        self.random, self.large_values, self.huge_values = random, 0, 0
        self.is_single_slot = is_single_slot
        self.commands, self.filling, self.element = FAMILIES[family]

    def words(self, pattern):
        words = []
        for word in pattern.split():
            if word == ",":
                if self.random.random() < 0.3:
                    break
            elif word in PHRASES:
                words += self.words(self.random.choice(PHRASES[word]))
            elif word in ("data", "item"):
                words += self.large_value() or self.words("value" if word == "data" else "name")
            else:
                words.append(str(self.random.choice(WORDS.get(word, [word]))))
        return words

    def large_value(self):
        if self.huge_values:
            self.huge_values -= 1
            return [f"huge{self.huge_values}:".ljust(HUGE_SIZE, "x")]
        if self.large_values == LARGE_VALUES or self.random.random() > 0.15:
            return []
        self.large_values += 1
        return [f"large{self.large_values}:".ljust(self.random.choice(SIZES), "x")]

    def fill(self, key):
        """Mostly with the family's type. Beyond 128 elements both servers keep a collection in another form."""
        long = self.filling.replace(" ,", "") + f" {self.element}" * 140
        [pattern] = self.random.choices([self.filling, long, self.random.choice(OTHER_TYPES)], [8, 1, 1])
        return [self.words(part.replace("key", key)) for part in pattern.split(" & ")]

    def fill_huge(self, key):
        """Adds 20 MB, if the family's type takes large elements."""
        self.huge_values, parts = HUGE_VALUES, self.filling.replace(" ,", "").replace("key", key).split(" & ")
        commands = [self.words(part) for _ in range(HUGE_VALUES) for part in parts]
        self.huge_values = 0
        return commands

    def command(self, form, has_one_slot):
        while True:
            [text] = self.random.choices([self.commands, ANY_TYPE, None], [14, 3, 3])
            command = self.words(self.random.choice(patterns(text))) if text else self.random.choice(self.fill("key"))
            if self.is_single_slot:
                # Each database has its own slot.
                spans_slots = command[0] == "MOVE" or (command[0] == "COPY" and "DB" in command)
            else:
                spans_slots = command[0] in ONE_SLOT and not has_one_slot
            if not spans_slots and not (form == "script" and command[0] in ("EVAL", "MOVE")):
                return command

    def sequence(self, nodes, length, is_huge):
        random = self.random
        is_quorum, has_one_slot, home = random.random() < 0.4, random.random() < 0.7, random.randrange(nodes)
        steps = [Step("pipeline", home, [command for key in KEYS[: random.randint(1, 3)] for command in self.fill(key)])]
        if is_huge:
            steps.insert(0, Step("pipeline", home, self.fill_huge(KEYS[0])))
        for _ in range(length):
            forms = [("pipeline", 1), ("pipeline", 8), ("MULTI", 4), ("script", 3)]
            [(form, most)] = random.choices(forms, [5, 2, 2, 2 * has_one_slot])
            commands = [self.command(form, has_one_slot) for _ in range(random.randint(1, most))]
            steps.append(Step(form, random.randrange(nodes) if is_quorum else home, commands))
        return Sequence(random.choice([2, 3]), is_quorum, has_one_slot, random.random() < 0.5, random.randrange(10_000), steps, is_huge)
