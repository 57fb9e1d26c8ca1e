"""tests/clients/defaults/holders.py - the situations of table.txt in which a call is made within a lock.

The locks are in another group than the keys, so that the keys' group learns a token only from a request that carries it.
"""
import contextlib
import threading
import time

from interfaces import BARE_PROTOCOLS, HANG_SECONDS, HOUR_MS, INTERFACES, PERMITS, Lock

import rpc

SLOW_SITUATIONS = ("short-lease", "noticed-loss", "loss-meanwhile", "deadlock")  # They wait for a renewal or a timer.
SITUATIONS_OF_LOCKS = ("lock", "lost-lock", "known-token", "default-lease", "contended", "revoked", *SLOW_SITUATIONS)
SHORT_LEASE_MS = 3000
POLL_SECONDS = 0.02
CALLS_TO_SHOW_AN_ENTRY = 4
WITHOUT_RENEWAL = ("libkv", *BARE_PROTOCOLS)


class Holder:
    """Each situation is a method that prepares the call, performs it, and returns its outcome."""

    def __init__(self, node, prefix, kind, interface, call):
        self.node, self.prefix, self.kind, self.interface, self.call = node, prefix, kind, interface, call
        self.name, self.key = f"{prefix}{node.far}lock", node.key(prefix, "a")
        self.inner = [Lock("lock", f"{self.name}-inner")] if kind == "outer" else []
        self.has_ended = threading.Event()

    def perform(self, situation):
        return getattr(self, situation.replace("-", "_"))()

    def run(self, when_locked=lambda: None, ttl_ms=HOUR_MS):
        self.call.locks = [Lock("lock" if self.inner else self.kind, self.name, ttl_ms), *self.inner]
        self.call.when_locked = when_locked
        outcome = INTERFACES[self.interface](self.call)
        self.has_ended.set()
        return outcome

    def await_waiter(self, name):
        """Returns False if the call ends first."""
        while self.node.call("lock.info", name)["waiting"] == 0:
            if self.has_ended.wait(POLL_SECONDS):
                return False
        return True

    def when_queued(self, name, action):
        threading.Thread(target=lambda: self.await_waiter(name) and action(), daemon=True).start()

    def names(self):
        return [self.name, *(lock.name for lock in self.inner)]

    def is_accepted(self, fence):
        try:
            self.node.call("kv.get", self.key, {"fence": fence})
        except rpc.RpcError as error:
            assert error.code == "FENCED", error
            return False
        return True

    def lock(self):
        former = [self.node.acquire(name, "former") for name in self.names()]
        for fence in former:
            assert self.is_accepted(fence)
            self.node.call("lock.release", *fence)
        outcome = self.run()
        return f"{outcome}, unfenced" if outcome != "absent" and any(map(self.is_accepted, former)) else outcome

    def revoked(self):
        return self.run(lambda: self.node.supersede(self.name))

    lost_lock = revoked

    def known_token(self):
        """A group also writes entries of its own now and then, so only an entry during every call is the call's."""
        for _ in range(CALLS_TO_SHOW_AN_ENTRY):
            outcome, has_logged = self.run_with_known_token()
            if not has_logged:
                return outcome
        return f"{outcome}, logged"

    def run_with_known_token(self):
        indexes = []

        def note_index():
            groups = self.node.call("cluster.status")["groups"]
            indexes.extend(group["applied"] for group in groups if group["id"] == self.node.near_group)

        def show_tokens():
            for name in self.names():
                self.node.show([name, self.node.holder(name)["token"]])
            note_index()

        outcome = self.run(show_tokens)
        note_index()
        return outcome, indexes[0] != indexes[-1]

    def default_lease(self):
        leases = []

        def note_lease():
            renewal = self.node.call("lock.keepalive", self.name, self.node.holder(self.name)["token"])
            leases.append(f"{renewal['ttl_ms'] / 1000:g}s")

        return " ".join([self.run(note_lease, ttl_ms=0), *leases])

    def contended(self):
        permits = PERMITS if self.kind == "semaphore" else 1
        for rival in range(permits):
            self.node.call("sem.acquire", self.name, permits, {"owner": f"rival{rival}", "ttl_ms": HOUR_MS})
        self.when_queued(self.name, lambda: self.node.release(self.name))
        return self.run()

    def short_lease(self):
        def await_renewal_or_expiry():
            left_ms = SHORT_LEASE_MS
            while (holder := self.node.holder(self.name)) and holder["left_ms"] <= left_ms:
                left_ms = holder["left_ms"]
                time.sleep(5 * POLL_SECONDS)

        return self.run(await_renewal_or_expiry, SHORT_LEASE_MS)

    def noticed_loss(self):
        self.call.awaits_loss = True
        return self.run(lambda: self.node.release(self.name), SHORT_LEASE_MS)

    def loss_meanwhile(self):
        """What the call waits for happens only if its interface has no renewal that could end it."""
        def lose(end_wait):
            self.node.release(self.name)
            if self.interface in WITHOUT_RENEWAL:
                end_wait()

        if self.call.verb == "acquire":
            wanted = self.node.acquire(*self.call.words, "rival")
            self.when_queued(wanted[0], lambda: lose(lambda: self.node.call("lock.release", *wanted)))
        self.call.when_waiting = lambda: lose(lambda: self.node.call("kv.put", self.key, "6"))
        return self.run(ttl_ms=SHORT_LEASE_MS)

    def deadlock(self):
        wanted = self.node.acquire(*self.call.words, "rival")

        def queue_rival():
            options = {"owner": "rival", "ttl_ms": HOUR_MS, "wait_ms": HANG_SECONDS * 1000, "under": [wanted]}
            rival.send("lock.acquire", [self.name, options])
            self.await_waiter(self.name)
            time.sleep(5 * POLL_SECONDS)  # The victim is the later waiter, which only one group can tell exactly.

        with contextlib.closing(rpc.Conn(self.node.port)) as rival:
            return self.run(queue_rival)
