#!/usr/bin/python3
"""tests/clients/python_fences_test.py - which requests of the Python client carry the tokens of which locks."""
import asyncio
import contextlib
import contextvars
import logging
import os
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import kvd
import kvd.aio
from kvd import compare, op
from kvd._fences import Block
from python_test import HOUR, NODE, SERVED, kv, revoke, scripted, suspended

FENCED = {
    "get": lambda c, key: c.get(key),
    "put": lambda c, key: c.put(key, "1"),
    "delete": lambda c, key: c.delete(key),
    "cas": lambda c, key: c.cas(key, None, "1"),
    "incr": lambda c, key: c.incr(key),
    "txn": lambda c, key: c.txn(then=[op.put(key, "1")]),
    "txn-get": lambda c, key: c.txn(then=[op.get(key)]),
    "txn-compare": lambda c, key: c.txn([compare.exists(key)]),
    "txn-range": lambda c, key: c.txn(then=[op.range(key, key + "~")]),
    "txn-range-get": lambda c, key: c.txn(then=[op.range("{far}a", "{far}b"), op.get(key)]),
    "update": lambda c, key: c.update(key, lambda old: old),
    "range": lambda c, key: list(c.range(key)),
    "count": lambda c, key: c.count(key),
    "snapshot": lambda c, key: c.snapshot(key),
    "delete-prefix": lambda c, key: c.delete_prefix(key),
    "getset": lambda c, key: c.call("kv.getset", {"key": key, "value": "1"}),
    "session-put": lambda c, key: c.session().put(key, "1"),
    "with-timeout": lambda c, key: c.with_timeout(60).put(key, "1"),
    "other-client": lambda _, key: kvd.Client(NODE, timeout=60).put(key, "1"),
}
UNFENCED = {
    "unfenced": lambda key: kv.unfenced().put(key, "1"),
    "unfenced-session": lambda key: kv.unfenced().session().put(key, "1"),
    "quorum": lambda key: kv.get(key, level="quorum"),
    "stale": lambda key: list(kv.range(key, level="stale")),
    "session": lambda key: kv.session().get(key),
    "fill": lambda key: kv.call("kv.get", {"key": key, "fill_ms": 1}),
    "watch": lambda key: kv.watch(key).close(),
    "follow": lambda key: kv.follow(key).next(60),
    "lock": lambda key: kv.lock(key, ttl=HOUR).release(),
}


def take_over(lock):
    """Ends a hold without its client's knowledge, and shows the successor's token to all groups."""
    revoke(lock)
    with kv.unfenced().lock(lock.name, ttl=HOUR) as successor:
        kv.unfenced().call("kv.count", {"prefix": "", "fence": [lock.name, successor.token]})


def tokens():
    """The tokens that a write of the caller carries, innermost first."""
    kv.call("hello")  # A client must know its cluster, and the mock cannot tell it.
    with mock.patch("kvd._requests.Call") as call:
        call.return_value.run = mock.AsyncMock(return_value={"rev": 1})
        kv.put("k", "v")
    params = call.call_args.args[3]
    return [held[1] for held in (params.get("fence"), *params.get("under", ())) if held]


class Blocking(unittest.TestCase):
    def assert_all_fenced(self):
        for name, request in FENCED.items():
            with self.subTest(name), self.assertRaises(kvd.Fenced):
                request(kv, "refused/" + name)
        self.assertEqual(kv.unfenced().count("refused/"), 0)
        for name, request in UNFENCED.items():
            with self.subTest(name):
                request("exempt/" + name)

    def test_a_former_holder_is_refused_whether_its_lock_is_the_inner_or_the_outer_one(self):
        for lost in 0, 1:
            with self.assertRaises(kvd.Fenced), kv.lock("outer", ttl=HOUR) as a, kv.election("inner", "me", ttl=HOUR) as b:
                take_over((a, b)[lost])
                self.assert_all_fenced()
                kept = (b, a)[lost]
                self.assertRaises(kvd.Fenced, kept.put, "refused/own", "1")
                self.assertIsNone(kept.lost_reason)

    def test_each_request_of_a_holder_shuts_out_the_former_holders_of_all_its_locks(self):
        for name, request in FENCED.items():
            key, names = "shown/" + name, ("shown-outer", "shown-inner")
            former = [kv.lock(each, ttl=HOUR) for each in names]
            for lock in former:
                kv.call("kv.get", {"key": key, "fence": [lock.name, lock.token]})
                lock.release()
            with self.subTest(name), kv.lock(names[0], ttl=HOUR), kv.lock(names[1], ttl=HOUR):
                request(kv, key)
                for lock in former:
                    with self.assertRaises(kvd.Fenced):
                        kv.unfenced().call("kv.put", {"key": key, "value": "0", "fence": [lock.name, lock.token]})

    def test_a_loss_that_the_client_has_noticed_needs_no_successor(self):
        with self.assertRaises(kvd.Fenced), kv.semaphore("noticed", 2, ttl=HOUR) as permit:
            with suspended(HOUR):
                self.assertTrue(permit.lost.is_set())
            permit.release()
            self.assert_all_fenced()

    def test_the_holders_of_a_semaphore_do_not_fence_each_other(self):
        with kv.semaphore("shared", 2, ttl=HOUR):
            with kv.semaphore("shared", 2, ttl=HOUR):
                for request in FENCED.values():
                    request(kv, "shared/k")
            for i in range(8):
                kv.put(f"shared/{i}", "1")

    def test_a_later_page_of_a_range_is_fenced(self):
        kv.txn(then=[op.put("pages/a", "1"), op.put("pages/b", "1")])
        with mock.patch("kvd._pages.PAGE_KEYS_MAX", 1), self.assertRaises(kvd.Fenced), kv.lock("pages", ttl=HOUR) as lock:
            items = kv.range("pages/")
            next(items)
            take_over(lock)
            self.assertRaises(kvd.Fenced, next, items)

    def test_a_successful_exit_does_not_hide_a_loss(self):
        for status, raised in (0, kvd.Fenced), (None, kvd.Fenced), (3, SystemExit):
            with self.assertRaises(raised), kv.lock("exit", ttl=HOUR) as lock:
                revoke(lock)
                sys.exit(status)
        self.assertEqual(tokens(), [])

    def test_only_the_block_of_a_lock_in_this_thread_counts(self):
        lock = kv.lock("scope", ttl=HOUR)
        with kv.lease("{scope}", ttl=HOUR), ThreadPoolExecutor() as pool:
            self.assertEqual(tokens(), [])
            with lock:
                self.assertEqual(tokens(), [lock.token])
                self.assertEqual(pool.submit(tokens).result(), [])
                self.assertEqual(pool.submit(contextvars.copy_context().run, tokens).result(), [lock.token])
            self.assertEqual(tokens(), [])

    def test_a_lease_outlives_a_lost_lock(self):
        with kv.lease("{kept}", ttl=HOUR) as lease:
            with self.assertRaises(kvd.Fenced), kv.lock("around", ttl=HOUR) as lock:
                take_over(lock)
                lease.put("{kept}a", "1")
            self.assertTrue(kv.get_item("{kept}a").leased)

    def test_blocks_end_in_any_order(self):
        def hold(name):
            with kv.lock(name, ttl=HOUR) as lock:
                yield lock

        first, second = hold("first"), hold("second")
        a, b = next(first), next(second)
        self.assertEqual(tokens(), [b.token, a.token])
        first.close()
        self.assertEqual(tokens(), [b.token])
        with ThreadPoolExecutor() as pool:
            pool.submit(second.close).result()
        self.assertEqual(tokens(), [])

    def test_a_block_is_refused_after_its_release_as_by_a_signal_handler(self):
        with kv.lock("released", ttl=HOUR) as lock:
            lock.release()
            self.assertRaises(kvd.Fenced, kv.put, "released", "1")
        self.assertIsNone(kv.get("released"))

    def test_both_branches_of_a_transaction_with_a_range_can_be_full(self):
        gets = [op.get(f"full/{i}") for i in range(127)]
        with kv.lock("full", ttl=HOUR):
            self.assertEqual(len(kv.txn([], [op.range("full/", "full0"), *gets], gets).results), 128)

    def test_a_forked_child_carries_the_token(self):
        with self.assertRaises(kvd.Fenced), kv.lock("forked", ttl=HOUR) as lock:
            take_over(lock)
            if (child := os.fork()) == 0:
                try:
                    kv.put("forked", "1")
                finally:
                    os._exit(not isinstance(sys.exc_info()[1], kvd.Fenced))
            self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_a_token_is_not_sent_to_another_cluster(self):
        node = mock.Mock(return_value=SERVED)
        with scripted(node) as other, kv.lock("here", ttl=HOUR):
            other.put("k", "v")
        self.assertNotIn("fence", node.call_args.args[0])

    def test_a_lock_of_another_cluster_does_not_replace_a_lost_block_of_its_name(self):
        with self.assertRaises(kvd.Fenced), kv.lock("twin", ttl=HOUR) as lock:
            late = contextvars.copy_context()
            take_over(lock)
        late.run(Block, "twin", 1, mock.Mock(id="another cluster"), mock.Mock())
        self.assertRaises(kvd.Fenced, late.run, kv.put, "twin", "late")

    def test_17_locks_can_be_nested(self):
        with contextlib.ExitStack() as stack:
            for i in range(17):
                stack.enter_context(kv.lock(f"deep/{i}", ttl=HOUR))
            kv.put("deep", "17")
            with kv.lock("deep/17", ttl=HOUR):
                self.assertRaises(kvd.TooLarge, kv.put, "deep", "18")
            self.assertEqual(kv.get("deep"), "17")

    def test_a_callers_fence_is_added_and_an_empty_one_is_refused(self):
        own, put = kv.lock("own", ttl=HOUR), {"key": "added", "value": "1"}
        with self.assertRaises(kvd.Fenced), kv.lock("added", ttl=HOUR) as lock:
            for empty in {"fence": None}, {"fence": []}, {"under": None}:
                self.assertRaisesRegex(kvd.NotApplied, "BAD_REQUEST", kv.call, "kv.put", {**put, **empty})
            kv.call("kv.put", {**put, "fence": ["own", own.token]})
            take_over(lock)
            for fences in {"fence": ["own", own.token]}, {"under": []}, {"fence": ["own", own.token], "under": []}:
                self.assertRaises(kvd.Fenced, kv.call, "kv.put", {**put, **fences})
        own.release()

    def test_the_locks_of_kvctl_enclose_the_program(self):
        command = "kvctl lock a:1 -- kvctl sem b 2 -- printenv KVCTL_FENCE KVCTL_OUTER_FENCES"
        inner, outer = subprocess.check_output(command.split(), text=True).split()
        with mock.patch.dict(os.environ, KVCTL_FENCE=inner, KVCTL_OUTER_FENCES=outer):
            with kv.lock("a:1", ttl=HOUR) as lock:
                self.assertEqual(tokens(), [lock.token, int(inner[2:]), int(outer.split(":")[0])])
                kv.unfenced().call("kv.count", {"prefix": "", "fence": ["a:1", lock.token]})
            self.assert_all_fenced()
            os.environ["KVCTL_FENCE"] = ""
            self.assertEqual(tokens(), [])

    def test_a_malformed_variable_fails_the_request(self):
        for inner, outer in ("a", ""), ("a:0", ""), ("a:1x", ""), (":1", ""), ("a:1", "1:6"), ("a:1", "a"):
            with mock.patch.dict(os.environ, KVCTL_FENCE=inner, KVCTL_OUTER_FENCES=outer):
                self.assertRaisesRegex(ValueError, "KVCTL_", kv.put, "malformed", "1")
                self.assertIsNone(kv.unfenced().get("malformed"))


class Asyncio(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.kv = kvd.aio.Client(NODE, timeout=60)

    async def test_tasks_of_a_block_are_fenced_and_others_are_not(self):
        async def put(after):
            await after.wait()
            return await self.kv.put("tasks", "1")

        lost = asyncio.Event()
        earlier = asyncio.create_task(put(lost))
        with self.assertRaises(kvd.Fenced):
            async with self.kv.lock("tasks", ttl=HOUR) as lock:
                take_over(lock)
                lost.set()
                results = await asyncio.gather(earlier, put(lost), asyncio.to_thread(kv.put, "tasks", "1"),
                                               self.kv.unfenced().put("tasks", "1"), return_exceptions=True)
        self.assertEqual([isinstance(result, kvd.Fenced) for result in results], [False, True, True, False])

    async def test_a_task_that_outlives_its_block_is_refused(self):
        async def late():
            await ended.wait()
            await self.kv.put("outlived", "late")

        ended = asyncio.Event()
        async with self.kv.lock("outlived", ttl=HOUR):
            task = asyncio.create_task(late())
        await self.kv.put("outlived", "after")
        ended.set()
        with self.assertRaisesRegex(kvd.Fenced, "unfenced"):
            await task
        self.assertEqual(await self.kv.get("outlived"), "after")

    async def test_a_task_that_outlives_its_block_can_take_the_lock_itself(self):
        async def job(runs):
            async with self.kv.lock("chain", ttl=HOUR):
                await self.kv.incr("chain")
                following = runs > 1 and asyncio.create_task(job(runs - 1))
            if following:
                await following

        await job(20)
        self.assertEqual(await self.kv.get("chain"), "20")

    async def test_a_task_of_a_lost_block_can_take_the_lock_itself(self):
        async def job():
            async with self.kv.lock("lost-chain", ttl=HOUR):
                return await self.kv.incr("lost-chain")

        with self.assertRaises(kvd.Fenced):
            async with self.kv.lock("lost-chain", ttl=HOUR) as lock:
                following = asyncio.create_task(job())
                revoke(lock)
        self.assertEqual(await following, 1)

    async def test_a_task_of_a_lost_block_is_refused_within_another_lock(self):
        async def job():
            await ended.wait()
            async with self.kv.lock("item", ttl=HOUR):
                await self.kv.put("deposed", "former holder")

        ended = asyncio.Event()
        with self.assertRaises(kvd.Fenced):
            async with self.kv.lock("deposed", ttl=HOUR) as lock:
                following = asyncio.create_task(job())
                revoke(lock)
        async with self.kv.lock("deposed", ttl=HOUR):
            await self.kv.put("deposed", "successor")
        ended.set()
        with self.assertRaises(kvd.Fenced):
            await following
        self.assertEqual(await self.kv.get("deposed"), "successor")

    async def test_a_lock_that_was_released_early_can_be_taken_again_within_its_block(self):
        async with self.kv.lock("early", ttl=HOUR) as lock:
            await lock.release()
            async with self.kv.lock("early", ttl=HOUR):
                self.assertEqual(await self.kv.incr("early"), 1)

    async def test_a_successful_exit_does_not_hide_a_loss(self):
        with self.assertRaises(kvd.Fenced):
            async with self.kv.lock("exit", ttl=HOUR) as lock:
                revoke(lock)
                sys.exit(0)

    async def test_a_generator_that_another_task_closes_leaves_no_token(self):
        async def hold():
            async with self.kv.lock("generator", ttl=HOUR) as lock:
                yield lock

        generator = hold()
        self.assertEqual([(await anext(generator)).token], tokens())
        await asyncio.ensure_future(generator.aclose())
        self.assertEqual(tokens(), [])

    async def test_a_cancelled_block_leaves_no_token(self):
        with self.assertRaises(asyncio.CancelledError):
            async with self.kv.lock("cancelled", ttl=HOUR):
                asyncio.current_task().cancel()
                await asyncio.sleep(HOUR)
        self.assertEqual(tokens(), [])


if __name__ == "__main__":
    logging.getLogger("kvd").addHandler(logging.NullHandler())
    unittest.main()
