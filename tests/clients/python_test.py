#!/usr/bin/python3
"""tests/clients/python_test.py - tests of the Python client on the one node in KVCTL_ENDPOINTS."""
import asyncio
import contextlib
import faulthandler
import gc
import http.server
import inspect
import itertools
import json
import logging
import math
import os
import pickle
import resource
import signal
import socket
import subprocess
import sys
import threading
import time
import types
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import kvd
import kvd.aio

NODE = os.environ["KVCTL_ENDPOINTS"]
HOUR = 3600  # Nothing that a test leaves behind expires.
HELLO = {"server": "kvd", "cluster": "1", "token": "t", "time": 10**12, "stamp_min": 0, "fail_fast": True}
CUT_OFF = 503, {"error": "NO_LEADER", "cut_off_ms": 2000}
SERVED = 200, {"rev": 1, "acquired": True, "token": 7, "released": True}
SOON = 15  # With a timeout of a minute, a test that waits for a share or a deadline takes longer.
kv = kvd.Client(NODE, timeout=60)


def state(name):
    """The numbers of holders and waiters."""
    info = kv.unfenced().call("lock.info", {"name": name})
    return len(info["holders"]), info["waiting"]


async def until(condition):
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end
        await asyncio.sleep(0.005)


def revoke(lock):
    kv.unfenced().call("lock.revoke", {"name": lock.name, "token": lock.token})


@contextlib.contextmanager
def fake_node(response=None):
    """An address that passes hello on to the node and then sends one response in pieces, or else is silent.

    If the response is a function, the address calls it and stays silent.
    """
    def serve():
        with listener.accept()[0] as connection, contextlib.suppress(OSError):
            with socket.create_connection(NODE.split(":")) as node:
                node.sendall(connection.recv(65536))
                connection.sendall(node.recv(65536))
            connection.recv(65536)
            if callable(response):
                response()
                while connection.recv(65536):
                    pass
                return
            for i in range(0, len(response), 7):
                connection.sendall(response[i:i + 7])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        if response is not None:
            threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@contextlib.contextmanager
def scripted(*nodes, timeout=60, body_seconds=0, headers="", hello=lambda: (200, HELLO), ordered=True):
    """A client of functions that take a request's parameters, and return a status and the response's fields."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            text = self.rfile.read(int(self.headers["Content-Length"]))
            status, fields = hello() if self.path == "/v1/hello" else self.server.node(json.loads(text))
            body = json.dumps({"at": {}, "message": "", "outcome": "not_done", **fields})
            with contextlib.suppress(OSError):
                self.wfile.write(f"HTTP/1.0 {status} -\r\n{headers if text else ''}\r\n{body}".encode())
            time.sleep(body_seconds if text else 0)  # The body ends with the connection.

    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)) for _ in nodes]
        for server, node in zip(servers, nodes):
            server.node = node
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            stack.callback(server.shutdown)
        yield kvd.Client([f"127.0.0.1:{server.server_port}" for server in servers], ordered=ordered, timeout=timeout)


@contextlib.contextmanager
def suspended(seconds):
    """Advances the client's clock, but not that of timers."""
    real = time.clock_gettime
    with mock.patch("time.clock_gettime", lambda clock: real(clock) + seconds):
        yield


@types.coroutine
def stepped(coroutine, on_suspend):
    """Awaits a coroutine, and calls on_suspend(n) at its nth suspension."""
    error = None
    for n in itertools.count():
        try:
            future = coroutine.throw(error) if error else coroutine.send(None)
        except StopIteration:
            return
        on_suspend(n)
        try:
            error = yield future
        except asyncio.CancelledError as cancelled:
            error = cancelled


class Blocking(unittest.TestCase):
    def test_both_clients_have_the_same_methods_and_parameters(self):
        def api(cls):
            members = {n: v for n, v in inspect.getmembers(cls) if n[0] != "_" and n != "aclose"}
            return {n: callable(v) and [p for p in inspect.signature(v).parameters.values() if p.name != "cancel"]
                    for n, v in members.items()}
        for name in "Client", "Session", "Lock", "Lease", "Fence", "Range", "Watch", "Cache":
            self.assertEqual(api(getattr(kvd, name)), api(getattr(kvd.aio, name)))

    def test_a_mock_has_the_kind_and_signature_of_each_method(self):
        for cls in kvd.Client, kvd.Lock:
            self.assertFalse(inspect.iscoroutinefunction(inspect.unwrap(cls.put)))
            self.assertNotIsInstance(mock.Mock(spec=cls).put, mock.AsyncMock)
            self.assertRaises(TypeError, mock.create_autospec(cls, instance=True).put, "no value")
        self.assertIsInstance(mock.Mock(spec=kvd.aio.Client).put, mock.AsyncMock)

    def test_calls_work_at_exit_with_and_without_new_threads(self):
        code = """if True:
            import atexit, sys, threading, kvd
            def refuse(_): raise RuntimeError
            @atexit.register
            def last():
                if sys.argv[2]: threading.Thread.start = refuse
                kv.close(), held.release()
                with kv.lock("atexit", ttl=3600) as lock: print(lock.update("atexit", lambda _: "done"))
            kv = kvd.Client(sys.argv[1], timeout=60)
            held = kv.lock("atexit", ttl=3600)"""
        for refuses in "", "yes":
            output = subprocess.check_output([sys.executable, "-Bc", code, NODE.replace("127.0.0.1", "localhost"), refuses])
            self.assertEqual((output, state("atexit")), (b"done\n", (0, 0)))

    def test_an_event_with_prev_still_has_four_fields(self):
        kv.put("prev", "")
        with kv.watch("prev", prev=True) as watch:
            rev = kv.put("prev", "new")
            event = pickle.loads(pickle.dumps(next(watch)))
        self.assertEqual((event, event.prev), (("put", "prev", "new", rev), ""))

    def test_closing_a_session_leaves_the_streams_of_its_client(self):
        with kvd.Client(NODE, timeout=60) as client:
            own, derived = client.follow("none/"), client.session().with_timeout(50).follow("none/")
            client.session().close()
            self.assertEqual((next(own), next(derived)), ({}, {}))
        self.assertEqual([*own, *derived], [])
        self.assertEqual(next(client.follow("none/")), {})

    def test_a_signal_handler_ends_a_lock_wait(self):
        def send():
            asyncio.run(until(lambda: state("signal") == (1, 1)))
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        stop = threading.Event()
        with kv.lock("signal", ttl=HOUR):
            for handler, error in ((signal.default_int_handler, KeyboardInterrupt), (lambda *_: kv.close(), kvd.Cancelled),
                                   (lambda *_: stop.set(), kvd.Cancelled)):
                signal.signal(signal.SIGUSR1, handler)
                threading.Thread(target=send).start()
                self.assertRaises(error, kv.unfenced().lock, "signal", ttl=HOUR, cancel=stop)
                asyncio.run(until(lambda: state("signal") == (1, 0)))

    def test_a_loss_that_only_the_release_finds_is_logged_and_raised(self):
        for take, options, raises in ((kv.lock, {}, True), (kv.lock, {"raise_if_lost": True}, True),
                                      (kv.lease, {}, False), (kv.lease, {"raise_if_lost": True}, True)):
            with take("late", ttl=HOUR, **options) as lock:
                self.assertIsNone(lock.lost_reason)
            self.assertEqual(lock.lost_reason, "released")
            with self.assertLogs("kvd"), self.assertRaises(kvd.LockLost) if raises else contextlib.nullcontext():
                with take("late", ttl=HOUR, **options) as lock:
                    revoke(lock)
            self.assertEqual(lock.lost_reason, "fenced")
        self.assertRaises(ValueError, kv.lock, "late", raise_if_lost=False)

    def test_a_hold_that_has_ended_or_is_in_use_cannot_be_entered(self):
        async def enter_twice(take):
            async with take(kvd.aio.Client(NODE, timeout=60)) as hold:
                with self.assertRaises(RuntimeError):
                    await hold.__aenter__()
            with self.assertRaises(kvd.Fenced):
                await hold.__aenter__()

        for take in (lambda c: c.lock("again", ttl=HOUR), lambda c: c.semaphore("again/s", 2, ttl=HOUR),
                     lambda c: c.election("again", "me", ttl=HOUR), lambda c: c.lease("again", ttl=HOUR)):
            with take(kv) as hold:
                self.assertRaises(RuntimeError, hold.__enter__)
            self.assertRaises(kvd.Fenced, hold.__enter__)
            asyncio.run(enter_twice(take))
        lock = kv.lock("again", ttl=HOUR)
        with self.assertLogs("kvd"), suspended(HOUR):
            self.assertRaises(kvd.Fenced, lock.__enter__)
        self.assertEqual(state("again"), (0, 0))

    def test_a_callers_idem_is_recognized_with_a_later_stamp(self):
        for client, seconds in (kv, 0), (kv, 600), (kvd.Client(NODE, timeout=60), 0):
            with suspended(seconds):
                self.assertEqual(client.txn(then=[kvd.op.incr("once/a"), kvd.op.incr("once/b")], idem="once").results, [1, 1])

    def test_a_loss_does_not_hide_another_exception(self):
        with self.assertRaises(KeyError), kv.lock("hide", ttl=HOUR) as lock:
            revoke(lock)
            raise KeyError

    def test_a_suspend_is_logged_and_wakes_a_waiter(self):
        lock = kvd.Client(NODE, timeout=60).lock("suspend", ttl=HOUR)
        with self.assertRaises(kvd.Fenced), lock, ThreadPoolExecutor() as pool:
            self.assertIsInstance(lock.lost, threading.Event)
            waiter = pool.submit(lock.lost.wait)
            with self.assertLogs("kvd") as logs, suspended(HOUR):
                asyncio.run(until(lambda: logs.output and waiter.done()))
        self.assertEqual(lock.lost_reason, "expired")

    def test_a_lock_without_references_stays_held_with_a_warning(self):
        with self.assertLogs("kvd"):
            kv.lock("unreferenced", ttl=24 * HOUR)
        self.assertEqual(state("unreferenced"), (1, 0))

    def test_a_child_writes_through_its_parents_lock_after_a_ttl(self):
        with kv.lock("parent", ttl=HOUR) as lock:
            if (child := os.fork()) == 0:
                try:
                    with suspended(HOUR):
                        lock.put("child", "wrote")
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
        self.assertEqual(kv.get("child"), "wrote")

    def test_a_fence_works_within_nested_kvctl_locks(self):
        code = "import kvd; kvd.Client(timeout=60).fence().update('nested', lambda _: 'yes')"
        subprocess.run([*"kvctl lock a:1 -- kvctl sem b 2 --".split(), sys.executable, "-Bc", code], check=True)
        self.assertEqual(kv.get("nested"), "yes")
        self.assertRaises(ValueError, kv.fence)
        self.assertRaises(ValueError, kv.fence, "a", None)

    def test_update_keeps_a_lease_and_deletes_only_on_request(self):
        with kv.lock("{u}", ttl=HOUR) as lock:
            lock.put("{u}a", "1", leased=True)
            self.assertEqual(lock.update("{u}a", lambda old: old + "2"), "12")
            self.assertTrue(kv.get_item("{u}a").leased)
            for client in kv, lock:
                self.assertRaisesRegex(ValueError, "'{u}a'.*kvd.DELETE", client.update, "{u}a", lambda old: None)
                self.assertRaisesRegex(ValueError, "'{u}a'", client.update_many, ["{u}b", "{u}a"], lambda old: old[::-1])
                self.assertRaises(ValueError, client.update_many, ["{u}a"], lambda old: None)
                for result in None, kvd.DELETE:
                    self.assertIsNone(client.update("{u}b", lambda old: result))
            self.assertEqual([item.key for item in kv.range("{u}")], ["{u}a"])
            self.assertEqual(kv.update_many(["{u}a", "{u}b"], lambda old: [kvd.DELETE, old[0]]), [None, "12"])
            self.assertEqual([item.key for item in kv.range("{u}")], ["{u}b"])

    def test_call_encodes_bytes_and_keeps_a_null_condition(self):
        kv.call("kv.put", {"key": "raw", "value": b"\xff"})
        self.assertRaises(kvd.NotApplied, kv.call, "kv.put", {"key": "raw", "value": "", "if_rev": None})
        self.assertEqual(kv.get_item("raw").data, b"\xff")

    def test_a_change_keeps_a_lifetime_unless_it_drops_or_replaces_it(self):
        changes = (lambda **options: kv.incr("life", **options), lambda **options: kv.cas("life", "0", "1", **options),
                   lambda **options: kv.txn(then=[kvd.op.incr("life", **options)]))
        for change, (options, hours) in itertools.product(changes, (({}, 1), ({"keep_ttl": False}, 0), ({"ttl": 2 * HOUR}, 2),
                                                                    ({"ttl": 2 * HOUR, "keep_ttl": True}, 1))):
            kv.put("life", "0", ttl=HOUR)
            change(**options)
            item = kv.get_item("life")
            self.assertEqual((item.value, round((item.ttl or 0) / HOUR)), ("1", hours))

    def test_a_callers_idem_lasts_a_day(self):
        node = mock.Mock(return_value=SERVED)
        with scripted(node) as client:
            client.call("kv.incr", {"key": "k", "idem": "order"})
            client.put("k", "v")
        self.assertEqual([call.args[0].get("idem_ttl_ms") for call in node.call_args_list], [86_400_000, None])

    def test_none_for_a_condition_is_refused(self):
        kv.put("kept", "1")
        self.assertRaises(ValueError, kv.put, "kept", "2", if_rev=None)
        self.assertRaises(ValueError, kv.delete, "kept", if_rev=None)
        self.assertRaises(ValueError, kv.txn, then=[kvd.op.delete("kept")], idem=None)
        self.assertRaises(ValueError, kvd.op.put, "kept", "2", lease=None)
        self.assertRaises(ValueError, kv.delete_prefix, None)
        self.assertRaises(kvd.NotApplied, kv.call, "kv.del", {"key": "kept", "idem": None})
        self.assertRaises(kvd.NotApplied, kv.call, "kv.delrange", {"prefix": None})
        self.assertRaises(TypeError, kv.txn, None, [kvd.op.delete("kept")])
        self.assertEqual(kv.get("kept"), "1")

    def test_responses_of_proxies_are_read_and_others_fail_over(self):
        body, ok = b'{"at":{},"found":true,"rev":1,"value":"proxy"}', b"HTTP/1.1 200 OK\r\n"
        chunks = b"".join(b"%x;x\r\n%s\r\n" % (len(part), part) for part in (body[:20], body[20:], b""))
        for response, value in ((ok + b"Transfer-Encoding: chunked\r\n\r\n" + chunks, "proxy"),
                                (ok + b"\r\n" + body, "proxy"),
                                (ok + b"Content-Length: 99\r\n\r\n" + body, None),
                                (ok + b'\r\n{"status":"up"}', None),
                                (b'HTTP/1.1 503 No\r\n\r\n{"error":1,"message":2,"outcome":3}', None),
                                (b"SSH-2.0\r\n\r\n", None)):
            with self.subTest(response), fake_node(response) as fake:
                self.assertEqual(kvd.Client([fake, NODE], ordered=True, timeout=60).get("missing"), value)

    def test_an_asyncio_client_outlives_its_loop_whose_end_releases_locks(self):
        async def hold():
            async with client.lock("exit", ttl=HOUR):
                await asyncio.Event().wait()

        async def main():
            tasks.extend(asyncio.create_task(hold()) for _ in range(3))
            await until(lambda: state("exit") == (1, 2))

        client, tasks = kvd.aio.Client(NODE, timeout=60), []
        for _ in range(2):
            with mock.patch("kvd._lock.LEAVE_SECONDS", 60):
                asyncio.run(main())
            self.assertEqual(state("exit"), (0, 0))


class Attempts(unittest.TestCase):
    def test_each_address_is_tried_once_for_a_leading_node_unless_the_order_is_fixed(self):
        for ordered, counts in (True, [6, 0, 0]), (False, [1, 1, 4]):
            nodes = [mock.Mock(return_value=(200, {"found": False})) for _ in range(3)]
            with scripted(*nodes, headers="Kvd-Leader: 4\r\n", ordered=ordered) as client:
                for _ in range(6):
                    client.get("k")
            self.assertEqual(sorted(node.call_count for node in nodes), sorted(counts))

    def test_a_client_returns_to_its_own_order_when_the_leaders_spread(self):
        transport = kvd.Client("a:1,b:1,c:1")._shared._transport
        order = transport.addresses()
        transport.note_leader(order[0], 2)
        self.assertIs(transport.addresses()[0], order[1])
        transport.note_leader(order[1], 0)
        self.assertEqual(transport.addresses(), order)

    def test_a_refusal_beside_an_unanswered_attempt_is_unknown(self):
        end = threading.Event()
        with scripted(lambda _: (end.wait(), {}), lambda _: (409, {"error": "FENCED"}), timeout=1.5) as client:
            self.assertRaises(kvd.OutcomeUnknown, client.put, "k", "v")
        end.set()

    def test_a_write_whose_values_are_lost_is_unknown_and_not_retried(self):
        node = mock.Mock(return_value=(500, {"error": "UNKNOWN", "outcome": "unknown", "final": True}))
        with scripted(node) as client:
            self.assertRaises(kvd.OutcomeUnknown, client.txn, then=[kvd.op.delete("k")])
        self.assertEqual(node.call_count, 1)

    def test_the_attempt_is_corrected_by_a_refusal(self):
        later = time.time_ns() // 1000 + 10**10
        with scripted(lambda p: (200, p) if p["attempt"] > later else (422, {"error": "SESSION_EXPIRED", "attempt": later})) as client:
            self.assertGreater(client.call("lock.acquire", {"name": "l", "owner": "me"})["attempt"], later)

    def test_an_overlapping_acquire_keeps_its_number_and_its_connection(self):
        def node(params, place):
            numbers.add(params["attempt"])
            both.wait()
            time.sleep(0 if place else 0.2)
            return 200, {"place": place}

        numbers, both = set(), threading.Barrier(2)
        with scripted(lambda p: node(p, 1), lambda p: node(p, 0), timeout=5) as client:
            self.assertEqual((client.call("lock.acquire", {"name": "l", "owner": "me"})["place"], len(numbers)), (0, 1))

    def test_a_range_delete_is_unknown_if_a_lost_copy_may_reach_the_group_that_refused_it(self):
        lost, last = (503, {"error": "UNKNOWN", "outcome": "unknown"}), (200, {"deleted": 1, "more": False, "next": None})
        refused, whole = ((200, {"deleted": 5, "more": True, "next": key}) for key in ("p", "p5"))
        for responses in [refused, last], [lost, whole, last]:
            with scripted(lambda _: responses.pop(0)) as client:
                self.assertEqual(client.delete_prefix("p"), 6)
        responses = [lost, refused, last]
        with scripted(lambda _: responses.pop(0)) as client:
            self.assertRaises(kvd.OutcomeUnknown, client.delete_prefix, "p")

    def test_a_partial_deletion_is_unknown_and_a_refusal_names_its_key(self):
        for code, kind in ("FENCED", kvd.LockLost), ("NO_SPACE", kvd.OutcomeUnknown):
            refusal = 409, {"error": code}
            responses = [refusal, refusal, (200, {"deleted": 5, "more": True, "next": "p5"}), refusal]
            with scripted(lambda _: responses.pop(0)) as client:
                self.assertRaisesRegex(kvd.NotApplied, "kv.put of 'é'", client.put, "é", "")
                self.assertRaisesRegex(kvd.NotApplied, "'p'", client.delete_prefix, "p")
                self.assertRaisesRegex(kind, "'p' stopped after 5 keys", client.delete_prefix, "p")

    def test_a_lock_poll_grows_until_a_commit_fits(self):
        granted = {"acquired": True, "token": 7, "released": True}
        with scripted(lambda p: (503, {"error": "TIMEOUT"}) if p["deadline_ms"] < 15000 else (200, granted)) as client:
            with client.lock("l", ttl=HOUR) as lock:
                self.assertEqual(lock.token, 7)

    def test_only_a_transfer_that_ends_in_time_extends_the_share(self):
        for percent, overdue in (10, 1), (50, 5), (90, 6):
            with mock.patch("kvd._http.now", side_effect=[0, 3]):
                transfer = kvd._http.Transfer(100)
                transfer.add(percent)
            self.assertEqual(transfer.overdue_at(3, 10), overdue)

    def test_an_earlier_transfer_delays_the_next_attempt(self):
        call = kvd._call.Call(mock.Mock(addresses=list, round_trip=0), mock.Mock(clock=lambda: 0, awaits_transfers=False), "kv.get", {}, 60)
        call._open = call._round = [mock.Mock(overdue_at=lambda _: 9), mock.Mock(overdue_at=lambda _: 2)]
        self.assertEqual(call._next_start(60), 9)

    def test_errors_that_arrive_slowly_do_not_extend_the_timeout_of_a_stream(self):
        with scripted(lambda _: (503, {"error": "NO_LEADER"}), timeout=1, body_seconds=0.1) as client:
            self.assertRaises(kvd.Unavailable, lambda: client.follow("").next(20))

    def test_a_stream_times_out_if_all_its_results_are_truncated(self):
        with scripted(lambda _: (200, {}), timeout=1, body_seconds=0.1, headers="Content-Length: 1000\r\n") as client:
            self.assertRaises(kvd.Unavailable, lambda: client.follow("").next(20))

    def test_a_watch_returns_to_a_rested_address(self):
        def node(name):
            return 200, {"pos": "p", "events": [{"type": "del", "key": name, "value": None, "rev": 1}]}

        failures = [(503, {"error": "NO_LEADER"})]
        with scripted(lambda _: failures.pop() if failures else node("a"), lambda _: node("b")) as client:
            watch = client.watch("k")
            self.assertEqual([next(watch).key for _ in range(2)], ["b", "b"])
            with suspended(21), mock.patch("kvd._call.PROBE_SECONDS", 60):
                self.assertEqual([next(watch).key for _ in range(2)], ["a", "a"])

    def test_a_request_that_is_set_aside_does_not_expire_or_keep_its_session(self):
        def node(params):
            if params.get("snapshot"):
                requests.append(params)
                answer.wait()
            return 200, {"items": [], "token": "t", "found": False}

        requests, answer = [], threading.Event()
        with scripted(node) as client, self.assertNoLogs("kvd", "INFO"):
            session = client.session()
            versions = session.follow("p")
            while not requests:
                self.assertRaises(TimeoutError, versions.next, 0)
            self.assertIsNone(session.get("k"))
            with suspended(HOUR), mock.patch("kvd._follow.OVERDUE_SECONDS", math.inf):
                self.assertRaises(TimeoutError, versions.next, 0)
                answer.set()
                self.assertEqual(next(versions), {})

    def test_a_request_that_is_set_aside_ends_with_its_stream_or_client(self):
        for end in (lambda: streams[0].close()), (lambda: client.close()), (lambda: streams.clear()):
            with socket.create_server(("127.0.0.1", 0)) as listener:
                client = kvd.Client(f"127.0.0.1:{listener.getsockname()[1]}", timeout=60)
                streams = [client.follow("p")]
                self.assertRaises(TimeoutError, streams[0].next, 0)
                end()
                with listener.accept()[0] as connection, connection.makefile("rb") as file:
                    connection.settimeout(30)
                    self.assertIn(file.read()[:4], (b"POST", b""))


class Node:
    """A fake node that keeps its connections. `answer` takes the parameters, and returns None to stay silent."""

    def __init__(self, answer):
        self.answer, self.requests, self.peers = answer, [], set()

    async def serve(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                text = await reader.readexactly(int(head.split(b"Length: ")[1].split()[0]))
                response = await self.respond(json.loads(text), writer) if text else (200, HELLO)
                if response:
                    body = json.dumps({"at": {}, "message": "", "outcome": "not_done", **response[1]})
                    writer.write(f"HTTP/1.1 {response[0]} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    async def respond(self, params, peer):
        self.requests.append(params)
        self.peers.add(peer)
        response = self.answer({**params, "key": kvd._data.first_key(params).decode(), "peer": peer})
        return await response if inspect.isawaitable(response) else response

    def copies(self):
        return sum("value" in params for params in self.requests)


def lacking(key):
    """A node that is cut off from the group of one key."""
    return Node(lambda p: SERVED if p["key"] != key else p.get("fail_fast") and CUT_OFF)


class Failover(unittest.IsolatedAsyncioTestCase):
    """Cut-off nodes, unavailable groups and large requests."""

    async def client(self, *nodes, timeout=60):
        asyncio.get_running_loop().set_debug(False)
        servers = [await asyncio.start_server(node.serve, "127.0.0.1", 0, backlog=1024) for node in nodes]
        client = kvd.aio.Client([f"127.0.0.1:{s.sockets[0].getsockname()[1]}" for s in servers], ordered=True, timeout=timeout)
        for server in servers:
            self.addCleanup(server.close)
        self.addAsyncCleanup(client.close)
        return client

    def background(self, count, call):
        tasks = [asyncio.create_task(call()) for _ in range(count)]
        self.addCleanup(lambda: [task.cancel() for task in tasks])
        return tasks

    async def test_a_cut_off_node_is_avoided_once_another_serves(self):
        client = await self.client(first := lacking("k"), Node(lambda _: SERVED))
        for _ in range(2):
            await asyncio.wait_for(client.put("k", ""), 5)
        self.assertEqual(len(first.requests), 1)

    async def test_an_even_split_needs_no_new_connections(self):
        client = await self.client(*(nodes := [lacking("a"), lacking("b")]))
        with self.assertLogs("kvd", "INFO") as logs:
            for key in "ab" * 20:
                await client.put(key, "")
        self.assertEqual([len(node.peers) for node in nodes], [1, 1])
        self.assertLessEqual(len(logs.output), 4)

    async def test_a_balancer_leads_to_both_sides_of_a_split(self):
        def answer(params):
            return CUT_OFF if lacks.setdefault(params["peer"], "ab"[len(lacks) % 2]) == params["key"] else SERVED

        async def alternate():
            for key in "ab" * 20:
                await client.put(key, "")

        lacks, client = {}, await self.client(Node(answer))
        await asyncio.wait_for(alternate(), SOON)

    async def test_a_silent_address_does_not_delay_the_return_to_a_node_that_declined(self):
        first = Node(lambda _: CUT_OFF if len(first.requests) < 4 else SERVED)
        client = await self.client(first, Node(lambda _: None))
        await asyncio.wait_for(client.put("k", ""), SOON)

    async def test_a_group_without_a_quorum_causes_no_storm_and_delays_no_other(self):
        client = await self.client(*(nodes := [lacking("dead"), lacking("dead")]), silent := Node(lambda _: None))
        began, tasks = time.monotonic(), self.background(500, lambda: client.put("dead", ""))
        admission = client._transport.admissions.of("kv.put", False)
        await until(lambda: admission.stalled.callers() + admission.retries.callers() > 400)
        await asyncio.wait_for(client.put("k", ""), SOON)
        before = len(nodes[0].requests)
        await until(lambda: len(nodes[0].requests) > before + 10)
        seconds = time.monotonic() - began + 1
        for node in nodes:
            self.assertLess(len(node.requests), 1000 + 250 * seconds)
            self.assertLessEqual(len(node.peers), 128 + 8 + seconds)
            node.answer = lambda _: SERVED
        self.assertLessEqual(len(silent.peers), 8 + seconds)
        await asyncio.wait_for(asyncio.gather(*tasks), SOON)

    async def test_requests_that_a_node_holds_leave_places_for_others(self):
        node = Node(lambda p: asyncio.sleep(p["deadline_ms"] / 1000, (503, {"error": "NO_LEADER"})) if p["key"] == "dead" else SERVED)
        client, began = await self.client(node), time.monotonic()
        self.background(300, lambda: client.put("dead", ""))
        await until(lambda: len(node.requests) >= 128)
        await asyncio.wait_for(client.put("k", ""), SOON)
        self.assertLessEqual(len(node.peers), 128 + 8 + time.monotonic() - began + 1)

    async def test_attempts_at_a_paused_node_do_not_keep_the_places_of_declined_requests(self):
        client = await self.client(paused := Node(lambda _: None), lacking("dead"), timeout=12)
        tasks = self.background(200, lambda: client.put("dead", ""))
        await until(lambda: len(paused.requests) >= 128)
        await client.put("k", "")
        self.assertFalse(any(task.done() for task in tasks))

    async def test_a_failed_address_that_responds_precedes_a_silent_one(self):
        client = await self.client(silent := Node(lambda _: None), Node(lambda _: SERVED))
        for address in client._transport.addresses():
            address.fail("")
        address.responded_at = kvd._io.now() + HOUR
        await client.put("k", "")
        self.assertEqual(silent.requests, [])

    async def test_a_release_needs_no_place_and_a_write_that_reads_keeps_its_deadline(self):
        def held():
            return [params["deadline_ms"] for params in node.requests if "then" in params]

        client = await self.client(node := Node(lambda p: None if "then" in p else SERVED))
        lock = await client.lock("l", ttl=HOUR)
        self.background(200, lambda: client.txn(then=[kvd.op.get("job"), kvd.op.delete("job")]))
        await until(lambda: len(held()) >= 128)
        await asyncio.wait_for(lock.release(), SOON)
        self.assertEqual((len(held()), min(held()) > 1000 * SOON), (128, True))

    async def test_a_large_request_is_not_repeated_while_its_node_serves(self):
        async def answer(params):
            if "value" in params:
                count = len(nodes[0].requests)
                await until(lambda: len(nodes[0].requests) >= count + 2)
            return SERVED

        client = await self.client(*(nodes := [Node(answer) for _ in range(3)]), timeout=6)
        await client.put("k", "x" * 65536)
        self.assertEqual([node.copies() for node in nodes], [1, 0, 0])

    async def test_a_large_request_leaves_a_node_that_cannot_serve(self):
        async def leave(copies, fault):
            def answer(params):
                if "value" in params:
                    return None
                return SERVED if first.copies() < copies else fault

            client = await self.client(first := Node(answer), Node(lambda _: SERVED), timeout=4)
            await client.put("k", "x" * 65536)
            self.assertEqual(first.copies(), copies)

        await asyncio.gather(*itertools.starmap(leave, itertools.product((0, 1), (None, CUT_OFF))))

    async def test_a_large_request_that_is_cancelled_during_its_check_leaves_a_silent_node(self):
        client = await self.client(Node(lambda _: None), Node(lambda _: SERVED), timeout=240)
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(client.put("k", "x" * 65536), 0.3)
        await asyncio.wait_for(client.put("k", "x" * 65536), SOON)

    async def test_the_queue_of_a_session_counts_toward_the_timeout(self):
        session = (await self.client(Node(lambda _: None), timeout=1)).session()
        gets = asyncio.gather(*(session.get("k") for _ in range(60)), return_exceptions=True)
        self.assertEqual({type(error) for error in await asyncio.wait_for(gets, SOON)}, {kvd.Unavailable})

    async def test_the_timeout_of_a_node_has_a_round_trip_to_arrive(self):
        client = await self.client(node := Node(lambda _: SERVED))
        await client.put("k", "")
        client._transport.round_trip = 5
        await client.put("k", "")
        self.assertLess(node.requests[-1]["deadline_ms"], 55_000)


class Pages(unittest.TestCase):
    def steps(self, work, replies):
        """Returns the sizes that the requests ask for. `replies` has the seconds that each takes."""
        async def send(_, method, params):
            sizes.append((params["limit"], params.get("limit_bytes")))
            time.append(time[-1] + replies[len(sizes) - 1])
            return {"items": [], "deleted": 1, "more": len(sizes) < len(replies), "next": "k"}

        sizes, time = [], [0]
        with mock.patch("kvd._requests.Requests._send", send), mock.patch("kvd._io.now", lambda: time[-1]):
            work(kv.with_timeout(10))
        return sizes

    def test_a_range_within_the_limits_is_one_page_and_a_larger_one_says_so(self):
        async def read(limit):
            async with kvd.aio.Client(NODE, timeout=60) as client:
                items = client.range("{listed}", limit=limit)
                return [(item.key, items.paged) async for item in items]

        keys = [f"{{listed}}{i:05}" for i in range(10_001)]
        for i in range(0, len(keys), 128):
            kv.txn(then=[kvd.op.put(key, "") for key in keys[i:i + 128]])
        for limit, is_paged in (1, False), (10_000, False), (10_001, True), (None, True):
            items, expected = kv.range("{listed}", limit=limit), [(key, is_paged) for key in keys[:limit]]
            self.assertTrue([(item.key, items.paged) for item in items] == asyncio.run(read(limit)) == expected, limit)
        self.assertEqual(kv.delete_prefix("{listed}"), len(keys))

    def test_items_keep_their_bytes_and_ttls(self):
        values = {"items/a": "", 'items/b"\\': "\0\n", "items/\xe9": '"' * 1000, "items/\udcff": "\udcfe"}
        revs = [kv.put(key, value) for key, value in values.items()]
        self.assertEqual(list(kv.range("items/")), [(*pair, rev, None, False) for pair, rev in zip(values.items(), revs)])
        kv.put(b"items/a", b"1", ttl=HOUR)
        self.assertEqual([(item.value, item.ttl > 1) for item in kv.range("items/a", keys_only=True)], [("", True)])

    def test_pages_shrink_after_slow_replies_and_grow_after_quick_ones(self):
        self.assertEqual(self.steps(lambda client: list(client.range()), [1, 2, 2, 1, 1, 1]),
                         [(10_000 >> halvings, 2 << 20 >> halvings) for halvings in (0, 0, 1, 2, 1, 0)])

    def test_a_distant_cluster_does_not_keep_pages_small(self):
        self.assertEqual(self.steps(lambda client: list(client.range()), [2] * 20)[-1], (10_000, 2 << 20))

    def test_the_steps_of_a_deletion_grow(self):
        sizes = self.steps(lambda client: client.delete_prefix("k"), [0, 0, 2, 0, 0, 0, 0])
        self.assertEqual([keys for keys, _ in sizes], [1250, 2500, 5000, 2500, 5000, 10_000, 10_000])

    def test_only_a_page_that_was_too_slow_is_requested_again_and_only_once(self):
        def listing(refuse, serves_small):
            def node(params):
                limits.add(params["limit"])
                return (200, {"items": [], "more": False, "next": None}) if serves_small and params["limit"] < 100 else refuse()

            limits = set()
            with scripted(node, timeout=0.5) as client, contextlib.suppress(kvd.Unavailable):
                list(client.range())
                limits.add("listed")
            return limits

        self.assertEqual(listing(lambda: time.sleep(1) or CUT_OFF, True), {10_000, 40, "listed"})
        self.assertEqual(listing(lambda: (429, {"error": "BUSY"}), False), {10_000, 40})
        self.assertEqual(listing(lambda: CUT_OFF, True), {10_000})

    def test_an_outage_does_not_split_a_small_range(self):
        def node(params):
            limits.append(params["limit"])
            if 40 not in limits:
                return 429, {"error": "BUSY"}
            return 200, {"items": [], "more": params["limit"] == 40, "next": "k"}

        limits = []
        with scripted(node, timeout=0.5) as client:
            items = client.range()
            self.assertEqual((list(items), items.paged, limits[-2:]), ([], False, [40, 10_000]))


class Stamps(unittest.TestCase):
    """The keys a and c are in one group, and b is in another one whose time is a day earlier."""

    def write(self, keys, refusal):
        """Returns the key of each request that was refused."""
        def node(params):
            key = kvd._data.decode(params["key"])
            time_ms = HELLO["time"] - 86_400_000 * (key == "b")
            if abs(params["stamp"] - time_ms) < 300_000:
                return 200, {"rev": 1}
            refused.append(key)
            return 422, {"error": "SESSION_EXPIRED", **refusal(key, time_ms)}

        refused = []
        with scripted(node) as client:
            for key in keys:
                client.put(key, "")
        return "".join(refused)

    def test_each_group_refuses_one_stamp(self):
        def refusal(key, time_ms):
            slots = [3300] if key == "b" else [15495, 7365]  # Of b, a and c.
            return {"stamp": time_ms, "slots": sum(1 << slot for slot in slots).to_bytes(2048, "little").hex()}

        self.assertEqual(self.write("ababcbc", refusal), "ba")

    def test_a_copy_with_a_long_idem_ttl_is_accepted_for_five_minutes(self):
        for age_ms, expected_ms in (10**9, 86_100_000), (HOUR * 1000, HOUR * 1000):  # Of the cluster and the stamp.
            with scripted(lambda p: (200, p), hello=lambda: (200, {**HELLO, "stamp_min": HELLO["time"] - age_ms})) as client:
                stamp = client.call("kv.put", {"key": "k", "idem": "i", "idem_ttl_ms": 86_400_000})["stamp"]
                self.assertAlmostEqual(HELLO["time"] - stamp, expected_ms, delta=60_000)

    def test_a_callers_stamp_is_not_replaced(self):
        with self.assertRaisesRegex(kvd.NotApplied, "SESSION_EXPIRED"):
            kv.call("kv.put", {"key": "own stamp", "value": "", "stamp": 1})


class Binding(unittest.TestCase):
    def test_callers_that_start_together_share_one_hello(self):
        def hello():
            hellos.append(1)
            time.sleep(0.1)
            return 200, HELLO

        hellos = []
        with scripted(lambda _: (200, {"found": False}), hello=hello) as client, ThreadPoolExecutor(4) as pool:
            with mock.patch("kvd._transport.GREETING_SECONDS", 60):
                self.assertEqual((list(pool.map(client.get, "abcd")), hellos), ([None] * 4, [1]))

    def test_an_address_without_hello_gets_no_request(self):
        with scripted(node := mock.Mock(), timeout=1, hello=lambda: (404, {})) as client:
            self.assertRaisesRegex(kvd.Unavailable, "no /v1/hello", client.put, "k", "")
        node.assert_not_called()


class Follow(unittest.TestCase):
    """A script replaces the cluster. Each step has a request, its error code or its reply, and any version.

    A reply with the word +N takes N minutes. `ages` has the age in minutes before each request.
    """

    def play(self, *steps, **options):
        async def send(_, method, params):
            request, reply, *_ = step = next(script)
            sent.append(step)
            self.ages.append(stream.age // 60 if stream.age < math.inf else None)
            names = [name for name in ("snapshot", "consistent", "mark_now") if params.get(name)]
            self.assertEqual(" ".join([method[3:], *names, params.get("pos", "")]).strip(), request)
            if reply.isupper():
                raise kvd._errors.BY_CODE.get(reply, kvd.NotApplied)(reply, "")
            pos, *words = reply.split()
            delays.extend(60 * int(w) for w in words if w[0] == "+")
            rows = [{"type": "put", "key": w[0], "value": w[2:] or None, "rev": int(w[2:] or 9)} for w in words if "=" in w]
            return {"pos": pos, "token": pos, "items": rows, "events": rows, "mark": "mark" in words,
                    "more": "more" in words, "next": None}

        script, sent, delays, self.ages = iter(steps), [], [], []
        options["now"] = lambda: began + sum(delays)
        options.setdefault("READ_BYTES_PER_SECOND", math.inf)
        began = int(kvd._io.now())
        with mock.patch("kvd._requests.Requests._send", send), mock.patch.multiple("kvd._follow", SPREAD_SECONDS=0, **options):
            stream = kv.follow_changes("")
            for step in steps:
                if step[2:]:
                    changes = next(stream)
                    self.assertEqual((changes, sent[-1]), (step[2], step))
                    changes["x"] = "owned by the caller"
            while len(sent) < len(steps):
                self.assertRaises(TimeoutError, stream.next, 0)
        return stream

    def test_pages_and_events_are_published_at_marks(self):
        self.play(("range snapshot", "TOO_LARGE"), ("range", "p a=1 more"), ("range", "later b=2"),
                  ("watch consistent mark_now p", "q"), ("watch consistent q", "r a=2"),
                  ("watch consistent r", "s mark", {"a": "2", "b": "2"}),
                  ("watch consistent mark_now s", "t a=3 c=1"), ("watch consistent t", "u a=2 c= mark"),
                  ("watch consistent u", "v b= mark", {"b": None}))

    def test_a_new_read_yields_its_difference(self):
        self.play(("range snapshot", "p a=1 b=1 c=1", {"a": "1", "b": "1", "c": "1"}),
                  ("watch consistent mark_now p", "q a=2 x=1"), ("watch consistent q", "COMPACTED"),
                  ("range snapshot", "TOO_LARGE"), ("range", "r a=1 b=2"),
                  ("watch consistent mark_now r", "s d=1 mark", {"b": "2", "c": None, "d": "1"}))

    def test_a_replaced_cluster_raises_instead_of_emptying_the_copy(self):
        with self.assertRaisesRegex(kvd.NotApplied, "BAD_REQUEST"):
            self.play(("range snapshot", "p a=1", {"a": "1"}), ("watch consistent mark_now p", "q mark"),
                      ("watch consistent q", "BAD_REQUEST"))

    def test_only_a_snapshot_or_a_requested_mark_confirms_and_as_of_its_request(self):
        with self.assertLogs("kvd", "INFO") as logs:
            self.play(("range snapshot", "p", {}), ("watch consistent mark_now p", "p mark"),
                      ("watch consistent p", "p mark +1"), ("watch consistent mark_now p", "q +2"),
                      ("watch consistent q", "r a=1 +4"), ("watch consistent r", "s mark", {"a": "1"}),
                      ("watch consistent mark_now s", "s mark"), ("watch consistent s", "s"))
        self.assertEqual(self.ages, [None, 0, 0, 1, 3, 7, 6, 0])
        self.assertEqual([record.levelname for record in logs.records], ["WARNING", "INFO"])
        self.assertIn("120 s", logs.output[0])

    def test_a_version_counts_once_the_program_has_it(self):
        async def ages():
            async with kvd.aio.Client(NODE, timeout=60) as client, client.follow("age/") as versions:
                self.assertEqual(versions.age, math.inf)
                with suspended(HOUR):
                    await versions.next()
                    self.assertEqual(versions.age // HOUR, 1)
                    waiter = asyncio.create_task(versions.next())
                    await until(lambda: versions.age < HOUR)
                    waiter.cancel()
        asyncio.run(ages())

    def test_memory_is_bounded_without_marks(self):
        stream = self.play(("range snapshot", "p", {}), ("watch consistent mark_now p", "p a=1 b=1 a= c=1 b="))
        self.assertEqual(stream._source._changes, {"c": "1"})

    def test_snapshots_pause_in_proportion_to_their_size(self):
        stream = self.play(("range snapshot", "p a=1", {"a": "1"}), ("watch consistent mark_now p", "COMPACTED"),
                           READ_BYTES_PER_SECOND=42 / HOUR, READ_PAUSE_SECONDS_MAX=9 * HOUR)
        self.assertTrue(0.9 * HOUR < stream._source._due - kvd._io.now() < 1.5 * HOUR)

    def test_versions_keep_their_interval_and_the_order_of_keys(self):
        self.assertRaises(ValueError, kv.follow, "order/", min_interval=-1)
        kv.put("order/\U0001f600", "1")
        with kv.follow("order/", min_interval=HOUR) as versions:
            first = next(versions)
            for key in b"order/\xff", "order/a":
                kv.put(key, "1")
            self.assertRaises(TimeoutError, versions.next, 0.1)
            with suspended(HOUR):
                self.assertEqual(list(next(versions)), ["order/a", *first, "order/\udcff"])

    def test_a_version_has_the_writes_before_its_request(self):
        with kv.follow("fresh/") as fast, kv.follow("fresh/") as slow:
            self.assertEqual((next(fast), next(slow)), ({}, {}))
            kv.put("fresh/a", "1")
            next(fast)  # The node now has a mark that `slow` could share.
            kv.put("fresh/a", "2")
            self.assertEqual(next(slow), {"fresh/a": "2"})

    def test_waits_without_time_reach_a_mark(self):
        def has_changed():
            with contextlib.suppress(TimeoutError):
                return versions.next(0) == {"hurry/a": "1"}

        with kv.follow("hurry/") as versions:
            self.assertEqual(next(versions), {})
            kv.put("hurry/a", "1")
            asyncio.run(until(has_changed))


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.kv = kvd.aio.Client(NODE, timeout=120)
        self.addAsyncCleanup(self.kv.close)

    async def cancel_lock_at(self, point, is_contended, is_late, is_repeated):
        """Returns False if a wait, a write and a release have no such suspension."""
        name, cancels = f"cancel/{point}/{is_contended}/{is_late}/{is_repeated}", []
        rival = kv.lock(name, ttl=HOUR) if is_contended else None

        async def work():
            async with kvd.aio.Client(NODE, timeout=60) as client, client.lock(name, ttl=HOUR) as lock:
                await lock.put(name, "1")
                await client.close()  # The release must connect again.

        def on_suspend(n):
            if n == point and is_late:
                time.sleep(0.02)  # The response is probably unread in the socket.
            if n == point or (n > point and is_repeated):
                cancels.append(task.cancel())
            elif rival and 2 <= n < point:  # During the second poll.
                rival.release()

        async def main():
            await stepped(work(), on_suspend)

        task = asyncio.create_task(main())
        with mock.patch("kvd._lock.POLL_SECONDS", 0.1 if is_contended else 60):
            await asyncio.wait([task])
        self.assertTrue(task.cancelled() if cancels else task.result() is None, name)
        await until(lambda: len(asyncio.all_tasks()) == 1)
        self.assertEqual(state(name), (int(bool(rival and not rival.lost.is_set())), 0), name)
        if rival:
            rival.release()
        return bool(cancels)

    async def test_a_cancellation_at_any_await_leaves_no_lock_place_or_task(self):
        every = itertools.product((False, True), repeat=3)
        for options in every if os.environ.get("KV_TEST_LONG") else [(False, True, True), (True, False, False)]:
            point = 0
            while await self.cancel_lock_at(point, *options):
                point += 1
            self.assertGreaterEqual(point, 5)

    async def test_a_lock_without_references_is_released(self):
        with self.assertLogs("kvd"):
            await asyncio.create_task(self.kv.lock("dropped", ttl=HOUR))
            gc.collect()
            await until(lambda: state("dropped") == (0, 0))
        lock = await self.kv.lock("dropped", ttl=HOUR)
        revoke(lock)
        with self.assertRaises(kvd.Fenced):
            await lock.put("dropped", "1")
        del lock
        gc.collect()
        await self.kv.put("dropped", "1")

    async def test_a_lost_lock_raises_at_the_end_of_its_block(self):
        with self.assertRaises(kvd.Fenced):
            async with self.kv.lock("blocked", ttl=HOUR) as lock:
                self.assertFalse(await lock.lost.wait(0.001))
                with suspended(HOUR):
                    self.assertTrue(await lock.lost.wait())
        self.assertEqual(lock.lost_reason, "expired")

    async def test_1000_watches_need_one_thread_and_end_with_the_client(self):
        async def consume(watch):
            async for event in watch:
                seen.append(event.key)

        seen, keys = [], [f"many/{i:03}" for i in range(1000)]
        threads, files = threading.active_count(), len(os.listdir("/proc/self/fd"))
        watches = await asyncio.gather(*map(self.kv.watch, keys))
        self.assertLessEqual(len(os.listdir("/proc/self/fd")), files + 128)  # A burst shares connections.
        tasks = asyncio.gather(*map(consume, watches))
        await asyncio.gather(*(self.kv.put(key, "1") for key in keys))
        while (count := len(seen)) < len(keys):
            await until(lambda: len(seen) > count)
        self.assertEqual(sorted(seen), keys)
        self.assertLessEqual(threading.active_count(), threads + 1)  # One closes the surplus connections.
        await self.kv.close()
        await tasks
        self.assertLessEqual(len(os.listdir("/proc/self/fd")), files)

    async def test_a_response_that_arrives_during_close_leaves_no_connection(self):
        async def exchange(connection, *args):
            response = await original(connection, *args)
            sockets.append(connection.sock)
            await self.kv.close()
            return response

        original, sockets = kvd._http.Connection.exchange, []
        with mock.patch("kvd._http.Connection.exchange", exchange):
            await self.kv.get("closing")
        self.assertEqual({sock.fileno() for sock in sockets}, {-1})

    async def test_a_burst_of_polls_opens_64_connections_at_a_time_and_delays_no_request(self):
        async def stall(io, *_):
            await io.sleep(math.inf)

        with mock.patch("kvd._config.connect", side_effect=stall) as connect:
            polls = [asyncio.create_task(self.kv.call("kv.watch", {"key": "k"})) for _ in range(100)]
            await asyncio.sleep(0)
        self.assertEqual(connect.call_count, 64)
        await asyncio.wait_for(self.kv.get("missing"), 15)
        for poll in polls:
            poll.cancel()

    async def test_a_cancelled_wait_loses_no_event_and_mixes_no_responses(self):
        watch = await self.kv.watch("steps")
        for i in range(20):
            tasks = [asyncio.create_task(c) for c in (watch.next(), self.kv.get("missing"))]
            await asyncio.sleep(0)
            kv.put("steps", str(i))
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            self.assertEqual([await self.kv.get("steps"), (await anext(watch)).value], [str(i)] * 2)

    async def test_short_asyncio_timeouts_leave_a_silent_node(self):
        with fake_node() as silent:
            client = kvd.aio.Client([silent, NODE], ordered=True, timeout=240)
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(client.get("missing"), 0.5)
            await asyncio.wait_for(client.get("missing"), 20)

    async def test_the_updates_of_a_hot_key_take_turns(self):
        change = mock.Mock(side_effect=lambda old: (old or "") + "x")
        await asyncio.gather(*(self.kv.update("hot", change) for _ in range(100)))
        self.assertEqual(await self.kv.get("hot"), "x" * 100)
        self.assertLessEqual(change.call_count, 300)

    async def test_the_requests_of_a_session_take_turns(self):
        session = self.kv.session()
        self.assertEqual(await asyncio.gather(*(session.incr("turns") for _ in range(20))), list(range(1, 21)))
        self.assertEqual(await session.count("turns"), 1)


if __name__ == "__main__":
    faulthandler.dump_traceback_later(540, exit=True)
    logging.getLogger("kvd").addHandler(logging.NullHandler())
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    unittest.main()
