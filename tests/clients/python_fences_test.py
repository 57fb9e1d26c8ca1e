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
from python_test import HOUR, NODE, SERVED, SOON, fake_node, kv, revoke, scripted, state, suspended, until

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
    "quorum": lambda c, key: c.get(key, level="quorum"),
    "stale": lambda c, key: list(c.range(key, level="stale", max_age=1)),
    "session": lambda c, key: c.session().get(key),
    "fill": lambda c, key: c.call("kv.get", {"key": key, "fill_ms": 1}),
    "watch": lambda c, key: c.watch(key).close(),
    "follow": lambda c, key: c.follow(key).next(60),
    "follow-changes": lambda c, key: c.follow_changes(key).next(60),
}
UNFENCED = {
    "put": lambda c, key: c.put(key, "1"),
    "session": lambda c, key: c.session().put(key, "1"),
    "follow": lambda c, key: c.follow(key).next(60),
    "lock": lambda c, key: c.lock(key, ttl=HOUR).release(),
}
STREAMS = {
    "watch": lambda c: c.watch("quiet"),
    "follow": lambda c: c.follow("quiet"),
    "observe": lambda c: c.observe("quiet"),
}


def take_over(lock):
    """Ends a hold without its client's knowledge, and shows the successor's token to all groups."""
    revoke(lock)
    with kv.unfenced().lock(lock.name, ttl=HOUR) as successor:
        kv.unfenced().call("kv.count", {"prefix": "", "fence": [lock.name, successor.token]})


@contextlib.contextmanager
def ends_lost():
    """Expects LockLost from a block that has run to its end. A refusal that leaves the block would raise it too."""
    with unittest.TestCase().assertRaises(kvd.LockLost) as raised:
        yield
    if isinstance(raised.exception.__cause__, kvd.Error):
        raise raised.exception.__cause__


def expire(lock):
    """Ends a hold by the client's clock, as a pause does, without waking any thread."""
    lock._hold.lost.until = 0


def params_of(request):
    """The parameters of each request that the function sends."""
    with mock.patch("kvd._requests.Call", wraps=kvd._call.Call) as call, mock.patch("kvd._lock.Call", call):
        request()
    return [each.args[3] for each in call.call_args_list]


def tokens():
    """The tokens that a write of the caller carries, innermost first."""
    kv.unfenced().call("hello")  # A client must know its cluster, and the mock cannot tell it.
    with mock.patch("kvd._requests.Call") as call:
        call.return_value.run = mock.AsyncMock(return_value={"rev": 1})
        kv.put("k", "v")
    params = call.call_args.args[3]
    return [held[1] for held in (params.get("fence"), *params.get("under", ())) if held]


def elsewhere(function, *args):
    """Calls a function outside all blocks, as a thread pool does."""
    return contextvars.Context().run(function, *args)


class Blocking(unittest.TestCase):
    def assert_all_fenced(self):
        for name, request in FENCED.items():
            with self.subTest(name), self.assertRaises(kvd.RequestFenced):
                request(kv, "refused/" + name)
        self.assertEqual(kv.unfenced().count("refused/"), 0)
        for name, request in UNFENCED.items():
            with self.subTest(name):
                request(kv.unfenced(), "exempt/" + name)

    def test_a_former_holder_is_refused_whether_its_lock_is_the_inner_or_the_outer_one(self):
        for lost in 0, 1:
            with ends_lost(), kv.lock("outer", ttl=HOUR) as a, kv.election("inner", "me", ttl=HOUR) as b:
                take_over((a, b)[lost])
                with mock.patch("kvd._requests.Requests._find_lost"):  # Each request must reach the node.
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
        with ends_lost(), kv.semaphore("noticed", 2, ttl=HOUR) as permit:
            with suspended(HOUR):
                self.assertTrue(permit.lost.is_set())
            self.assertRaises(kvd.LockLost, permit.release)
            permit.release()
            self.assert_all_fenced()
            for request in kv.leader, kv.lock, kv.lease, lambda name: next(kv.observe(name)):
                self.assertRaises(kvd.RequestFenced, request, "noticed/other")

    def test_the_holders_of_a_semaphore_do_not_fence_each_other(self):
        with kv.semaphore("shared", 2, ttl=HOUR):
            with kv.semaphore("shared", 2, ttl=HOUR):
                for request in FENCED.values():
                    request(kv, "shared/k")
            for i in range(8):
                kv.put(f"shared/{i}", "1")

    def test_a_later_page_of_a_range_is_fenced(self):
        kv.txn(then=[op.put("pages/a", "1"), op.put("pages/b", "1")])
        with mock.patch("kvd._pages.PAGE_KEYS_MAX", 1), ends_lost(), kv.lock("pages", ttl=HOUR) as lock:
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
        with kv.lease("{scope}", ttl=HOUR), ThreadPoolExecutor(1) as pool:
            self.assertEqual(tokens(), [])
            pool.submit(int)  # A thread can inherit the context at its start.
            with lock:
                self.assertEqual(tokens(), [lock.token])
                self.assertEqual(pool.submit(tokens).result(), [])
                self.assertEqual(pool.submit(contextvars.copy_context().run, tokens).result(), [lock.token])
            self.assertEqual(tokens(), [])

    def test_a_lease_outlives_a_lost_lock(self):
        with kv.lease("{kept}", ttl=HOUR) as lease:
            with ends_lost(), kv.lock("around", ttl=HOUR) as lock:
                take_over(lock)
                self.assertRaises(kvd.RequestFenced, lease.put, "{kept}a", "1")
                lock._hold.lost.end("expired", "")
                elsewhere(lease.put, "{kept}a", "1")
            self.assertEqual((kv.get_item("{kept}a").leased, lease.lost_reason), (True, None))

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
        with ends_lost(), kv.lock("forked", ttl=HOUR) as lock:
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
        with scripted(node) as other, ends_lost(), kv.lock("here", ttl=HOUR) as lock:
            lock._hold.lost.end("expired", "")
            other.put("k", "v")
            other.lock("here", ttl=HOUR).release()
        self.assertEqual([call.args[0].keys() & {"fence", "under"} for call in node.call_args_list], [set()] * 4)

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
        with ends_lost(), kv.lock("added", ttl=HOUR) as lock:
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
            for request in kv.get, kv.fence().get:
                self.assertRaisesRegex(kvd.RequestFenced, "'b'.*KVCTL_FENCE=", request, "inherited")
            os.environ["KVCTL_FENCE"] = ""
            self.assertEqual(tokens(), [])

    def test_a_malformed_variable_fails_the_request(self):
        for inner, outer in ("a", ""), ("a:0", ""), ("a:1x", ""), (":1", ""), ("a:1", "1:6"), ("a:1", "a"):
            with mock.patch.dict(os.environ, KVCTL_FENCE=inner, KVCTL_OUTER_FENCES=outer):
                self.assertRaisesRegex(ValueError, "KVCTL_", kv.put, "malformed", "1")
                self.assertIsNone(kv.unfenced().get("malformed"))

    def test_a_read_within_locks_is_one_request_and_only_a_watchs_start_has_tokens(self):
        with kv.lock("once/a", ttl=HOUR), kv.lock("once/b", ttl=HOUR):
            for name in "get", "txn-range-get", "count", "snapshot", "watch":
                self.assertEqual(len(params_of(lambda: FENCED[name](kv, "once"))), 1, name)
            watch = kv.watch("once")
            kv.put("once", "1")
            self.assertEqual(["fence" in params for params in params_of(watch.next)], [False])

    def test_a_stream_or_range_ends_with_the_block_that_made_it(self):
        with kv.lock("made", ttl=HOUR):
            streams, items, free = [make(kv) for make in STREAMS.values()], kv.range("made"), kv.unfenced().follow("made")
        with ThreadPoolExecutor() as pool:
            for stream in streams:
                self.assertRaises(kvd.RequestFenced, stream.next, SOON)
                self.assertIsInstance(pool.submit(stream.next, SOON).exception(), kvd.RequestFenced)
        self.assertRaises(kvd.RequestFenced, list, items)
        self.assertEqual(next(free), {})

    def test_an_earlier_stream_shows_the_token_of_a_block_that_waits_for_it_and_outlives_it(self):
        watch = kv.watch("earlier")
        with ends_lost(), kv.lock("earlier", ttl=HOUR) as lock:
            elsewhere(self.assertRaises, TimeoutError, watch.next, 0)
            take_over(lock)
            self.assertRaises(kvd.RequestFenced, watch.next, SOON)
        kv.put("earlier", "1")
        self.assertEqual(watch.next(60).value, "1")

    def test_each_wait_ends_when_an_enclosing_lock_is_lost(self):
        def drain(stream):
            while True:
                stream.next(SOON)

        earlier = [make(kv) for make in STREAMS.values()]
        waits = [lambda stream=stream: drain(stream) for stream in earlier]
        waits += [lambda make=make: drain(make(kv)) for make in STREAMS.values()]
        waits += [lambda: kv.call("kv.watch", {"key": "quiet", "pos": kv.watch("quiet").pos}),
                  lambda: kv.lock("taken", ttl=HOUR, wait=SOON)]
        self.addCleanup(kv.lock("taken", ttl=HOUR).release)
        with ThreadPoolExecutor(len(waits)) as pool, ends_lost(), kv.lock("waits", ttl=HOUR) as lock:
            futures = [pool.submit(contextvars.copy_context().run, wait) for wait in waits]
            asyncio.run(until(lambda: state("taken") == (1, 1)))
            expire(lock)
            errors = [future.exception() for future in futures]
        self.assertEqual([type(error) for error in errors], [kvd.RequestFenced] * len(waits))
        self.assertEqual(state("taken"), (1, 0))

    def test_a_loss_ends_a_request_that_has_no_response(self):
        for name, knows_cluster, kind in ("get", True, kvd.RequestFenced), ("put", True, kvd.LockLost), ("put", False, kvd.RequestFenced):
            with ends_lost(), kv.lock("silent", ttl=HOUR) as lock, fake_node(lambda: expire(lock)) as silent:
                client = kvd.Client(silent, timeout=SOON)
                if knows_cluster:  # Otherwise the request without a response is a hello.
                    client._shared._transport.cluster = kv._shared._transport.cluster
                self.assertRaises(kind, FENCED[name], client, "silent")

    def test_a_block_that_has_ended_normally_binds_no_other_thread(self):
        with kv.lock("handed", ttl=HOUR):
            normal = contextvars.copy_context()
        with ends_lost(), kv.lock("handed", ttl=HOUR) as lock:
            lost = contextvars.copy_context()
            revoke(lock)
        with self.assertRaises(TimeoutError), kv.lock("handed", ttl=HOUR):
            failed = contextvars.copy_context()
            raise TimeoutError
        with ThreadPoolExecutor() as pool:
            self.assertEqual(pool.submit(normal.run, tokens).result(), [])
            for context in lost, failed:
                self.assertIsInstance(pool.submit(context.run, kv.put, "handed", "1").exception(), kvd.RequestFenced)

    def test_a_pool_that_has_started_within_a_lost_block_recovers(self):
        with ThreadPoolExecutor(1) as pool:
            with ends_lost(), kv.lock("pool", ttl=HOUR) as lock:
                pool.submit(kv.put, "pool", "1").result()
                handed = contextvars.copy_context()
                revoke(lock)
            pool.submit(kv.put, "pool", "2").result()
            self.assertIsInstance(pool.submit(handed.run, kv.put, "pool", "3").exception(), kvd.RequestFenced)

    def test_a_refusal_leaves_a_block_as_lock_lost(self):
        with self.assertRaises(kvd.LockLost), kv.lock("leaves/outer", ttl=HOUR) as outer:
            with self.assertRaises(kvd.LockLost) as raised, kv.lock("leaves/inner", ttl=HOUR):
                take_over(outer)
                kv.put("leaves", "1")
        self.assertIsInstance(raised.exception.__cause__, kvd.RequestFenced)
        self.assertNotIsInstance(raised.exception, kvd.NotApplied)
        for is_lost, kind in (False, kvd.Conflict), (True, kvd.LockLost):
            with self.assertRaises(kind), kv.lock("leaves", ttl=HOUR) as lock:
                if is_lost:
                    revoke(lock)
                raise kvd.Conflict("CONFLICT", "")


class Deadlocks(unittest.TestCase):
    def test_a_lock_within_itself_is_a_deadlock(self):
        with kv.lock("itself", ttl=HOUR):
            self.assertRaisesRegex(kvd.Deadlock, "itself", kv.lock, "itself", ttl=HOUR, wait=60)
            self.assertEqual(state("itself"), (1, 0))

    def test_each_acquire_declares_the_innermost_16_locks(self):
        takes = (lambda c: c.lock("d"), lambda c: c.semaphore("d/s", 2), lambda c: c.election("d", "me"), lambda c: c.lease("d"))
        with kv.lock("declared", ttl=HOUR) as lock:
            for text, inherited in ("", []), ("5:61,0:62,6:63", [["a", 5]]), ("5:6", []), (",".join(["5:61"] * 20), [["a", 5]] * 15):
                with mock.patch.dict(os.environ, KVCTL_UNDER=text):
                    for take in takes:
                        self.assertEqual(params_of(lambda: take(kv).release())[0]["under"], [["declared", lock.token], *inherited])
                    self.assertNotIn("under", params_of(lambda: kv.unfenced().lock("d").release())[0])

    def test_a_lock_of_another_user_is_not_declared(self):
        with scripted(lambda p: (403, {"error": "DENIED"}) if "under" in p else SERVED) as client:
            with mock.patch.dict(os.environ, KVCTL_UNDER="5:61"), client.lock("l", ttl=HOUR) as lock:
                self.assertEqual(lock.token, 7)


class Unreleased(unittest.TestCase):
    """Writes between the loss of a lock and its release."""

    def test_writes_without_a_token_are_refused_until_the_release(self):
        writes = {"put", "delete", "cas", "incr", "txn", "delete-prefix", "getset", "session-put", "with-timeout", "other-client"}
        for take in kv.lock, lambda name, ttl: kv.semaphore(name, 2, ttl=ttl), lambda name, ttl: kv.election(name, "", ttl=ttl):
            lock = take("unreleased", ttl=HOUR)
            kv.put("unreleased", "1")
            with suspended(HOUR):
                self.assertRaisesRegex(kvd.RequestFenced, "'unreleased'.*release it", kv.put, "unreleased", "2")
            kv.close()
            for name, request in FENCED.items():
                with self.subTest(name), self.assertRaises(kvd.RequestFenced) if name in writes else contextlib.nullcontext():
                    request(kv, "unreleased/" + name)
            kv.unfenced().incr("unreleased")
            with kv.lock("unreleased/other", ttl=HOUR) as other:
                kv.incr("unreleased")
                elsewhere(other.update, "unreleased", lambda old: old + "0")
            self.assertRaises(kvd.LockLost, lock.release)
            self.assertEqual(kv.incr("unreleased"), 31)

    def test_the_tokens_around_the_lost_lock_do_not_count(self):
        inherited = kv.lock("around/kvctl", ttl=HOUR)
        with mock.patch.dict(os.environ, KVCTL_FENCE=f"{inherited.name}:{inherited.token}"), kv.lock("around/block", ttl=HOUR):
            lock = kv.lock("around/lost", ttl=HOUR)
            revoke(lock)
            self.assertRaises(kvd.RequestFenced, lock.put, "around", "1")
            self.assertRaises(kvd.RequestFenced, kv.put, "around", "1")
            self.assertRaises(kvd.RequestFenced, elsewhere, kv.put, "around", "1")
            self.assertRaises(kvd.LockLost, lock.release)
            kv.put("around", "1")
        inherited.release()

    def test_a_refused_token_stops_the_writes_of_other_threads(self):
        with ends_lost(), kv.lock("told", ttl=HOUR) as lock, kv.lock("told/inner", ttl=HOUR) as inner:
            take_over(lock)
            self.assertRaises(kvd.RequestFenced, kv.put, "told", "1")
            self.assertEqual((lock.lost_reason, inner.lost_reason), ("fenced", None))
            self.assertRaises(kvd.RequestFenced, elsewhere, kv.put, "told", "1")

    def test_a_transaction_passes_only_if_all_its_writes_are_leased(self):
        with kv.lease("{leased}", ttl=HOUR) as lease, ends_lost(), kv.lock("leased", ttl=HOUR) as lock:
            revoke(lock)
            self.assertRaises(kvd.RequestFenced, lock.put, "leased", "1")
            leased = op.put("{leased}", "1", lease=lease)
            self.assertTrue(elsewhere(kv.txn, [], [op.get("leased"), leased]))
            self.assertRaises(kvd.RequestFenced, elsewhere, kv.txn, [], [op.put("leased", "1")], [leased])

    def test_a_refusal_names_a_lease_beside_an_inherited_token(self):
        inherited, lease = kv.lock("blamed", ttl=HOUR), kv.lease("{blamed}", ttl=HOUR)
        revoke(lease)
        with mock.patch.dict(os.environ, KVCTL_FENCE=f"{inherited.name}:{inherited.token}"):
            with self.assertRaises(kvd.RequestFenced) as raised:
                lease.put("{blamed}", "1")
        self.assertIn("'blamed' or '{blamed}'", raised.exception.message)
        inherited.release()
        lease.release()

    def test_a_lost_lease_and_a_parents_lock_refuse_nothing(self):
        lease, lock = kv.lease("{unbound}", ttl=HOUR), kv.lock("unbound", ttl=HOUR)
        revoke(lease)
        self.assertRaises(kvd.RequestFenced, lease.put, "{unbound}", "1")
        self.assertEqual((kv.incr("unbound"), lease.lost_reason, lease.release()), (1, "fenced", None))
        if (child := os.fork()) == 0:
            try:
                with suspended(HOUR):
                    kv.incr("unbound")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        lock.release()
        self.assertEqual(kv.get("unbound"), "2")

    def test_each_attempt_is_judged_by_the_clock(self):
        def node(params):
            if "key" not in params:
                return SERVED
            writes.append(params)
            pause.enter_context(suspended(2))
            return 503, {"error": "NO_LEADER", "outcome": outcome}

        for outcome, kind in ("not_done", kvd.RequestFenced), ("unknown", kvd.LockLost):
            with scripted(node, timeout=SOON) as client, contextlib.ExitStack() as pause, mock.patch("kvd._io.IO.spawn"):
                writes, lock = [], client.lock("l", ttl=HOUR)
                pause.enter_context(suspended(HOUR - 1))
                self.assertRaises(kind, client.put, "k", "")
                self.assertRaises(kvd.LockLost, lock.release)
            self.assertEqual(len(writes), 1)

    def test_a_write_does_not_visit_healthy_locks(self):
        with mock.patch("kvd._io.IO.spawn"):  # The renewals would count too.
            first = kv.lock("healthy/first", ttl=HOUR)
            kv.put("healthy", "1")
            with mock.patch.object(first.lost, "is_set", wraps=first.lost.is_set) as visit:
                for _ in range(3):
                    with kv.lock("healthy/later", ttl=HOUR):
                        elsewhere(kv.put, "healthy", "1")
                self.assertEqual(visit.call_count, 0)
            first.release()


class Asyncio(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.kv = kvd.aio.Client(NODE, timeout=60)

    async def test_tasks_of_a_block_are_fenced_and_others_are_not(self):
        async def put(after):
            await after.wait()
            return await self.kv.put("tasks", "1")

        lost = asyncio.Event()
        earlier = asyncio.create_task(put(lost))
        with ends_lost():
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
            async with self.kv.unfenced().lock("chain", ttl=HOUR):
                await self.kv.incr("chain")
                following = runs > 1 and asyncio.create_task(job(runs - 1))
            if following:
                await following

        await job(20)
        self.assertEqual(await self.kv.get("chain"), "20")

    async def test_a_task_of_a_lost_block_can_take_the_lock_itself(self):
        async def job():
            async with self.kv.unfenced().lock("lost-chain", ttl=HOUR):
                return await self.kv.incr("lost-chain")

        with ends_lost():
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
        with ends_lost():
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
            async with self.kv.unfenced().lock("early", ttl=HOUR) as again:
                await again.put("early", "1")
                with self.assertRaises(kvd.RequestFenced):
                    await self.kv.incr("early")

    async def test_a_successful_exit_does_not_hide_a_loss(self):
        with ends_lost():
            async with self.kv.lock("exit", ttl=HOUR) as lock:
                revoke(lock)
                sys.exit(0)

    async def test_waits_end_at_a_loss(self):
        taken, earlier = await self.kv.lock("aio-taken", ttl=HOUR), await self.kv.watch("quiet")
        self.addAsyncCleanup(taken.release)
        with ends_lost():
            async with self.kv.election("aio-waits", "me", ttl=HOUR) as lock:
                waits = asyncio.gather(earlier.next(), self.kv.watch("quiet").next(), self.kv.lock("aio-taken", ttl=HOUR),
                                       return_exceptions=True)
                await until(lambda: state("aio-taken") == (1, 1))
                expire(lock)
                errors = await asyncio.wait_for(waits, SOON)
        self.assertEqual(([type(error) for error in errors], state("aio-taken")), ([kvd.RequestFenced] * 3, (1, 0)))

    async def test_a_release_reports_a_loss_but_does_not_replace_a_cancellation(self):
        for error, raised in (KeyError, kvd.LockLost), (asyncio.CancelledError, asyncio.CancelledError):
            with self.assertRaises(raised):
                lock = await self.kv.lock("finally", ttl=HOUR)
                try:
                    revoke(lock)
                    raise error
                finally:
                    await lock.release()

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
