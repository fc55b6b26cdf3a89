"""The Lock of redis-py, from clients of different nodes."""

import unittest
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.exceptions import LockNotOwnedError

CLIENTS = [redis.Redis("127.0.0.1", port) for port in (6379, 6360, 7379)]


class Locks(unittest.TestCase):
    def test_only_the_holder_extends_and_releases(self):
        first, second = (client.lock("held", timeout=600, blocking=False) for client in CLIENTS[:2])
        self.assertTrue(first.acquire())
        self.assertFalse(second.acquire())
        self.assertRaises(LockNotOwnedError, second.do_release, b"guess")
        first.extend(600)
        self.assertGreater(CLIENTS[0].ttl("held"), 600)
        first.reacquire()
        self.assertLessEqual(CLIENTS[0].ttl("held"), 601)
        first.release()
        self.assertTrue(second.acquire())

    def test_an_expired_lock_passes_to_the_next(self):
        late = CLIENTS[0].lock("expiring", timeout=0.05)
        self.assertTrue(late.acquire())
        self.assertTrue(CLIENTS[1].lock("expiring").acquire())
        self.assertRaises(LockNotOwnedError, late.release)

    def test_holders_exclude_each_other(self):
        def holders(client):
            with client.lock("shared", timeout=600, sleep=0.01):
                return client.incr("holders"), client.decr("holders")

        with ThreadPoolExecutor(3) as pool:
            self.assertEqual(set(pool.map(holders, CLIENTS * 10)), {(1, 0)})

    def test_a_cluster_client_loads_scripts_again(self):
        client = redis.RedisCluster("127.0.0.1", 6379)
        with client.lock("routed", timeout=600):
            client.script_flush()
        self.assertTrue(client.lock("routed").acquire(blocking=False))


unittest.main()
