"""The commands of frameworks that need NuGet, Maven or Composer. The frameworks themselves do not run here."""

import time
import unittest

import redis


class Replay(unittest.TestCase):
    def connect(self, port=6379):
        connection = redis.Connection("127.0.0.1", port, decode_responses=True, socket_timeout=60)
        self.addCleanup(connection.disconnect)
        return connection

    def setUp(self):
        self.connection = self.connect()

    def ask(self, lines, connection=None):
        """Sends the commands in one pipeline. An error raises."""
        connection, commands = connection or self.connection, [line.split(" ") for line in lines.split("; ")]
        connection.send_packed_command(connection.pack_commands(commands))
        return [connection.read_response() for _ in commands]

    def check(self, lines, *answers):
        self.assertEqual(self.ask(lines), list(answers))


class AspNet(Replay):
    def setUp(self):
        """The handshake of StackExchange.Redis, which opens a second connection for subscriptions."""
        super().setUp()
        greeting = "CLIENT SETNAME web(SE.Redis-v2.8); CLIENT SETINFO lib-name SE.Redis; CLIENT SETINFO lib-ver 2.8; CLIENT ID"
        self.ask(f"{greeting}; CONFIG GET timeout; CONFIG GET replica-read-only")
        self.assertRaises(redis.ResponseError, self.ask, "SENTINEL MASTERS")
        for answer, part in zip(self.ask("INFO replication; INFO server; CLUSTER NODES"), ["role:master", "redis_version:", "myself"]):
            self.assertIn(part, answer)
        self.check("CONFIG GET databases; GET __Booksleeve_TieBreak; ECHO tracer", ["databases", "16"], None, "tracer")
        answers = self.ask(f"{greeting}; SUBSCRIBE __Booksleeve_MasterChanged; PING", self.connect())
        self.assertEqual(answers[-2:], [["subscribe", "__Booksleeve_MasterChanged", 1], ["pong", ""]])

    def test_the_distributed_cache_slides_and_removes(self):
        self.check("HMSET entry absexp -1 sldexp 12000000000 data value; EXPIRE entry 600", "OK", 1)
        self.check("HMGET entry absexp sldexp data; EXPIRE entry 1200", ["-1", "12000000000", "value"], 1)
        self.assertGreater(self.ask("TTL entry"), [700])
        self.check("UNLINK entry; HMGET entry absexp sldexp data", 1, [None] * 3)

    def test_the_output_cache_evicts_by_tag(self):
        self.check("SETEX __MSOCV_page 600 body; ZADD __MSOCT GT 9 news; ZADD __MSOCT_news 9 page", "OK", 1, 1)
        self.check("ZSCAN __MSOCT_news 0 COUNT 250", ["0", ["page", "9"]])
        self.check("UNLINK __MSOCV_page; ZREM __MSOCT_news page; ZREMRANGEBYSCORE __MSOCT 0 10", 1, 1, 1)


class SpringSession(Replay):
    def test_a_login_renames_the_session(self):
        old, new, end = "spring:session:sessions:1", "spring:session:sessions:2", int(time.time() + 1800) * 1000
        self.check(f"HMSET {old} creationTime 1; PEXPIREAT {old} {end}; EXISTS {old}", "OK", 1, 1)
        self.check(f"RENAME {old} {new}; HGETALL {old}; HGETALL {new}; PEXPIRETIME {new}", "OK", [], ["creationTime", "1"], end)
        self.check(f"HMSET {new} sessionAttr:user ann; DEL {new}; HGETALL {new}", "OK", 1, [])

    def test_an_indexed_session_is_found_renamed_and_announced(self):
        key, index, created = "spring:session:sessions", "spring:session:index:name:ann", "spring:session:event:0:created"
        [[_, events]] = self.ask("CONFIG GET notify-keyspace-events")
        # One node would do, but the others learn of it a moment later.
        for node in map(self.connect, (6379, 6360, 7379)):
            self.ask("CONFIG SET notify-keyspace-events Egx", node)
            self.addCleanup(self.ask, f"CONFIG SET notify-keyspace-events {events}", node)
        listener = self.connect()
        self.ask(f"SUBSCRIBE __keyevent@0__:del; SUBSCRIBE __keyevent@0__:expired; PSUBSCRIBE {created}:*", listener)

        def hear(*message):
            while listener.read_response()[-2:] != list(message):
                pass

        for id in "35":
            self.check(f"HMSET {key}:{id} creationTime 1; SADD {index} {id}; PUBLISH {created}:{id} delta", "OK", 1, 1)
            self.check(f"APPEND {key}:expires:{id} ; PEXPIRE {key}:expires:{id} 1800000; PEXPIRE {key}:{id} 2100000", 0, 1, 1)
            hear(f"{created}:{id}", "delta")
        self.check(f"RENAME {key}:3 {key}:4; RENAME {key}:expires:3 {key}:expires:4; SREM {index} 3; SADD {index} 4", "OK", "OK", 1, 1)
        self.check(f"SREM {index} 5; DEL {key}:expires:5; SMEMBERS {index}", 1, 1, ["4"])
        hear("__keyevent@0__:del", f"{key}:expires:5")
        self.check(f"PEXPIRE {key}:expires:4 1000", 1)
        hear("__keyevent@0__:expired", f"{key}:expires:4")


class Laravel12(Replay):
    def test_a_cluster_connection_flushes_a_tag(self):
        tag = "tag:people:entries"
        self.check(f"ZADD {tag} -1 anne; SET anne 1; ZADD {tag} 9 stale; ZREMRANGEBYSCORE {tag} 0 10", 1, "OK", 1, 1)
        self.check(f"ZSCAN {tag} 0 MATCH * COUNT 1000; DEL anne; DEL {tag}", ["0", ["anne", "-1"]], 1, 1)


unittest.main()
