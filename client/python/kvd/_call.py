"""One request, by the algorithm in docs/failover.md ("Attempts"): failover, retries and outcomes."""

import contextlib
import json
import math
import time

from ._addresses import Address
from ._data import Json, base64_of, encode, first_key
from ._errors import BY_CODE, Error, NotApplied, OtherCluster, OutcomeUnknown, RequestFenced, Unavailable, unknown_after
from ._fences import Scope
from ._http import STEP_BYTES
from ._io import IO, Gate, Nested, Stopped, Task, Turn, chance, now
from ._reply import Reply
from ._stamp import Stamp
from ._transport import Attempt, Transport
from .compare import rev

REST_SECONDS = 5.0  # From the failure of an address until a read probes it.
PROBE_SECONDS = 0.2  # With three latencies, the time in which a healthy node responds.
SETBACKS_MAX = 3  # A request with this many counts as stalled.
PAUSE_SECONDS = 0.02  # After the first round.
SILENCE_SECONDS = 0.05  # An attempt that is cancelled after this time counts against its address.
BURST_CALLERS = 4
CORRECTIONS_MAX = 8
KEY_BYTES_SHOWN = 100
TRUNCATIONS_MAX = 3  # Later responses do not extend the timeout of a stream.
# These count against the address. BUSY (429) does not: a group's leader returns it through any node.
FAILURE_STATUSES = {0, 401, 408, 500, 502, 503, 504}
ENCODER = json.JSONEncoder(default=encode)


def _is_final(reply: Reply) -> bool:
    """Whether an error is the outcome of every attempt of a write. A proxy may refuse what a node accepts."""
    return reply.get("final") is True or reply["error"] == "OVERFLOW"


def _lacks_a_group(method: str, params: Json, reply: Reply) -> bool:
    """Whether this step of a range delete continues where it began, as it does if one group has refused it."""
    if method != "kv.delrange" or not reply.get("more"):
        return False
    begin = max(first_key({"key": params.get(bound)}) for bound in ("prefix", "begin"))
    return first_key({"key": reply["next"]}) <= (begin or b"\0")


class Attempts:
    """The option `attempt` of one lock owner: a rising clock in microseconds that the nodes correct."""

    def __init__(self) -> None:
        self.last = self._skew = 0
        self.repeats = False  # Requests keep the last number, until that is refused.

    def next(self) -> int:
        if not self.repeats:
            self.last = max(self.last + 1, time.time_ns() // 1000 + self._skew)
        return self.last

    def correct(self, number: int) -> None:
        if not self.repeats:  # A repeated attempt gets old with a correct clock too.
            self.last, self._skew = number, number - time.time_ns() // 1000
        self.repeats = False


class Call:
    """A request that is safe to repeat. The time for which a node may hold it does not count toward `timeout`."""

    def __init__(self, transport: Transport, io: IO, method: str, params: Json, timeout: float, *,
                 write: bool = False, attempts: Attempts | None = None, stamp: Stamp | None = None,
                 share_max: float = math.inf, scope: Scope | None = None) -> None:
        self._transport, self._io, self._method, self._params = transport, io, method, params
        self._timeout, self._is_write, self._attempts, self._stamp = timeout, write, attempts, stamp
        self._share_max, self._scope = share_max, scope  # Only a request on keys has a scope.
        self._node_seconds: float = (params.get("deadline_ms") or math.inf) / 1000
        self._wait: float = (params.get("wait_ms") or 0) / 1000
        self._hold, self._wait_until = 0.0, now() + self._wait
        self._deadline = io.clock() + timeout
        self._is_stream = isinstance(io, Nested)
        self._is_poll = self._is_stream or self._wait > 0
        # A node that is cut off from the others can serve such a request.
        self._is_local = (method == "kv.watch" or params.get("level") in ("stale", "session")) and "fence" not in params
        self._admission = transport.admissions.of(method, self._is_poll)
        self._turns: list[tuple[Gate, Turn]] = []
        self._parts = self._encode()
        self._is_large = sum(map(len, self._parts)) > STEP_BYTES
        self._check: Check | None = None  # Precedes the next attempt of a large request.
        self._declined: set[Address] = set()
        self._setbacks = self._expiries = 0
        self._was_stalled = False
        self._open: list[Attempt] = []  # Oldest first.
        self._round: list[Attempt] = []
        self._rounds = self._corrections = self._truncations = self._number = 0
        self._pause_until = 0.0
        self._refusals: dict[Address, Error] = {}  # Errors that another node may not have.
        self._failure = Unavailable("CONNECT", f"{method} was not sent")
        self._result: Reply | Error | None = None  # No further attempt starts, but an open one can replace it.
        self._stamp_refusal: Error | None = None
        self._foreign: dict[str, str] = {}  # The message for each endpoint that belongs to another cluster.
        self._was_sent = self._is_admitted = self._may_be_applied = self._is_final = False

    async def run(self) -> Reply:
        try:
            if not await self._take_place(self._timeout / 5):
                raise Unavailable("BUSY", f"{self._method} timed out behind other requests of this client")
            return await self._run()
        finally:
            self._leave_place()
            self._end_check()

    async def _run(self) -> Reply:
        try:
            if (until := self._start_first()) and (reply := await self._collect(until)):
                return reply
            while (left := self._left()) > 0 and not self._is_decided():
                if now() >= (start_at := self._next_start(left)):
                    self._advance()
                elif not self._open and not self._check:
                    await self._step_aside(start_at)
                elif reply := await self._collect(min(start_at, now() + left)):
                    return reply
            for attempt in self._open:
                self._record(attempt, attempt.unanswered())
                if now() >= attempt.overdue_at(now()):
                    attempt.address.fail("no response in time")
        except RequestFenced as refusal:
            if not self._is_decided():
                self._result, self._may_be_applied = refusal, self._has_other_copy()
        except (Stopped, GeneratorExit):
            raise
        except BaseException:
            # Callers within a short asyncio.timeout() must leave a silent node too.
            for attempt in self._open + (self._check._open if self._check else []):
                if now() > attempt.began + attempt.wait + SILENCE_SECONDS:
                    attempt.address.fail("no response before the request was cancelled")
            raise
        finally:
            for attempt in self._open:
                attempt.task.close()
        if isinstance(self._result, Reply):
            return self._result
        error = self._result or self._error_at_timeout()
        self._failure._is_slow = self._failure.code in ("TIMEOUT", "BUSY") or any(a.is_sent for a in self._open)
        if self._is_write and self._may_be_applied and not self._is_final and not isinstance(error, OutcomeUnknown):
            raise unknown_after(error, "the write may have been applied by an earlier attempt")
        raise error

    async def _collect(self, until: float) -> Reply | None:
        """Waits until an attempt or the check can continue. Returns a reply that ends the request."""
        waits = [attempt.task.wait for attempt in self._open]
        check = self._check.task if self._check and not self._check.task.is_done else None
        if check:
            waits.append(check.wait)
        ready = await self._io.wait(until, *waits)
        if check:
            check.step(ready)
        for attempt in self._open[:]:
            if not attempt.task.is_done:
                attempt.task.step(ready)
            if attempt.task.is_done and (reply := self._finish(attempt)):
                return reply
        if self._declined and self._admission.has_queue():
            self._abandon_silent_attempts()
        self._replace_refused_stamp()
        return None

    def _error_at_timeout(self) -> Error:
        if self._is_admitted:
            return self._failure
        if self._refusals:
            return self._refusals.popitem()[1]
        if not self._foreign:
            return self._failure
        # While an endpoint is merely down, the client's cluster may return there.
        is_replaced = self._foreign.keys() == set(self._transport.config.nodes)
        message = self._foreign.popitem()[1]
        return OtherCluster("OTHER_CLUSTER", message) if is_replaced else Unavailable("CONNECT", message)

    def _left(self) -> float:
        may_extend = self._io.awaits_transfers and self._truncations < TRUNCATIONS_MAX
        if may_extend and (moved := max((a.received_at() for a in self._open), default=0)):
            self._deadline = max(self._deadline, moved - now() + self._io.clock() + self._timeout)
        return self._deadline + (self._hold if self._was_sent else 0) - self._io.clock()

    def _grace(self) -> float:
        """Lets a node's own timeout arrive, which has a known outcome."""
        return min(0.1 + self._timeout / 100, self._timeout / 10) + min(self._transport.round_trip, self._timeout / 4)

    def _prompt(self) -> float:
        return PROBE_SECONDS + 3 * max(self._transport.latency, self._transport.round_trip)

    def _has_unanswered(self) -> bool:
        return bool(self._open) and any(attempt.is_sent for attempt in self._open)

    def _has_other_copy(self) -> bool:
        return self._may_be_applied or self._has_unanswered()

    def _is_decided(self) -> bool:
        if isinstance(self._result, Error) and (not self._is_write or self._is_final):
            return True
        return self._result is not None and not self._has_unanswered()

    # Places

    async def _take_place(self, spare: float) -> bool:
        """Returns False if there is none until `spare` before the deadline."""
        for gate in (self._admission.retries if self._was_stalled else None), self._admission.places:
            if gate:
                turn = gate.enter()
                self._turns.append((gate, turn))
                if not turn.is_due and not await self._io.sleep(now() + self._left() - spare, turn.flag()):
                    return False
        return True

    def _leave_place(self) -> None:
        while self._turns:
            gate, turn = self._turns.pop()
            gate.leave(turn)

    async def _step_aside(self, until: float) -> None:
        """Pauses without a place."""
        self._leave_place()
        end = now() + self._left()
        if self._setbacks < SETBACKS_MAX:
            await self._io.sleep(min(until, end))
        else:
            last_chance = end - self._timeout / 5
            turn_at = min(now() + self._admission.stall_seconds(), last_chance if now() < last_chance else end)
            self._was_stalled = True
            with self._admission.stalled.place() as recovery:
                await self._io.sleep(min(max(until, turn_at), end), recovery)
        self._pause_until = 0
        if self._left() > 0:
            await self._take_place(0)

    def _abandon_silent_attempts(self) -> None:
        """They would keep the place of a request for an unavailable group until its deadline."""
        if not self._may_expire_early() or self._result:
            return
        for attempt in self._open[:]:
            is_overdue = now() > max(attempt.overdue_at(now()), attempt.began + self._timeout / 10)
            if is_overdue and self._has_fallback(attempt.address):
                self._open.remove(attempt)
                attempt.task.close()
                self._record(attempt, attempt.unanswered())
                attempt.address.fail("no response in time")

    def _hold_max(self) -> float:
        """How long a node may hold the next attempt, so that others get a place. It falls from the timeout as the places fill."""
        if (room := self._admission.room()) == 1:
            return math.inf
        least = self._prompt() * max(self._expiries, 1)
        if least >= self._timeout or not self._may_expire_early():
            return math.inf
        return least * math.pow(self._timeout / least, room)

    def _may_expire_early(self) -> bool:
        """Whether the retry of an attempt that is cut short returns all that the attempt would have."""
        if self._is_large or self._method in ("kv.getset", "kv.delrange"):
            return False
        if self._method == "kv.txn" and self._is_write:
            return not any(op[0] in ("get", "range") for branch in ("then", "else") for op in self._params.get(branch) or ())
        return self._method.startswith(("kv.", "lock.", "sem.", "election."))

    # Starting attempts

    def _start_first(self) -> float | None:
        """Starts a small request at the first address if that has not failed, which is what _advance() would choose.

        Returns a time before which no further attempt is due. Most requests have ended by then.
        """
        addresses, left = self._transport.addresses(), self._left()
        if self._is_large or addresses[0].failed_at > -math.inf or left < 1.5 * self._grace():
            return None
        self._io.check()
        share = self._bounded(self._share(len(addresses)))
        self._start(addresses[0], share, False)
        return self._open[0].began + min(share, left)

    def _next_start(self, left: float) -> float:
        # A late attempt would only make the outcome unknown.
        if self._result or left < 1.5 * self._grace():
            return math.inf
        if len(self._open) >= 3 and len(self._open) >= len(self._transport.addresses()):
            return math.inf
        if self._check:
            return 0 if self._check.task.is_done else self._check.until
        if self._round and self._round[-1] in self._open:
            end = now() + (1e6 if self._io.awaits_transfers else left)
            return max(self._pause_until, *(attempt.overdue_at(end) for attempt in self._open))
        return self._pause_until

    def _advance(self) -> None:
        """Starts the next attempt, or ends the round."""
        self._io.check()
        tried = {attempt.address for attempt in self._round}.union(self._refusals)
        untried = [address for address in self._transport.addresses() if address not in tried]
        if self._declined:
            untried = [address for address in untried if self._is_worth_asking(address)]
        if untried and self._is_large:
            self._advance_large(untried)
            return
        if untried:
            self._start(*self._choose(untried))
            return
        self._end_check()
        self._end_round()

    def _end_round(self) -> None:
        willing = [address for address in self._transport.addresses() if address not in self._refusals]
        # One node's refusal is not final: its clock may be wrong, or it may not know a new user yet.
        is_confirmed = not self._is_admitted and len(self._refusals) >= min(2, len(self._transport.config.nodes))
        for refusal in self._refusals.values():
            if is_confirmed or not willing or refusal.code == "COMPACTED":
                self._result = refusal
        self._pause(min(PAUSE_SECONDS * 2 ** min(self._rounds, 5), 0.5, self._timeout / 10))
        self._rounds, self._round = self._rounds + 1, []

    def _pause(self, seconds: float) -> None:
        self._pause_until = now() + min(seconds * chance.uniform(0.5, 1), self._left() / 2)

    def _has_fallback(self, address: Address) -> bool:
        """Whether another address has declined the request, and so must be asked again soon."""
        return bool(self._declined - {address} - {attempt.address for attempt in self._open})

    def _is_worth_asking(self, address: Address) -> bool:
        """Keeps the requests for an unavailable group from piling up at a silent address, each with its place."""
        if self._has_fallback(address) and any(attempt.address is address for attempt in self._open):
            return False
        return not address.is_quiet() or address.has_spare()

    def _choose(self, untried: list[Address]) -> tuple[Address, float, bool]:
        """Returns the next address, its share, and whether the attempt is a probe."""
        address, share = min(untried, key=Address.rank), self._share(len(untried))
        rested = [a for a in untried[:untried.index(address)] if now() - a.failed_at > self._rest_seconds()]
        if rested:
            address = rested[0]
            address.failed_at = self._wait_until = now()
        if rested or (self._declined and self._has_fallback(address)):
            share = min(share, self._prompt())
        else:
            share = self._bounded(share)
        return address, share, bool(rested)

    def _bounded(self, share: float) -> float:
        """A node that has not even reported its timeout is silent."""
        if self._transport.has_reached and (hold := self._hold_max()) < share:
            return min(share, hold + self._prompt())
        return share

    def _start(self, address: Address, share: float, is_probe: bool) -> None:
        self._check_locks()
        # Behind a load balancer, only a new connection reaches another node.
        if self._open and any(attempt.address is address for attempt in self._open):
            address.close_idle()
        reconnects = bool(self._declined) and (address in self._declined or address.is_quiet()) and address.has_spare()
        if reconnects:
            address.use_spare()
        wait = min(max(self._wait_until - now(), 0), self._node_seconds)
        if not self._rounds:
            self._hold = min(self._hold + wait, self._wait)
        self._open.append(Attempt(self._transport, address, self._method, self._body, wait=wait,
                                  share=share, is_poll=self._is_poll, is_probe=is_probe, reconnects=reconnects))
        self._round.append(self._open[-1])

    def _check_locks(self) -> None:
        if self._scope:
            self._scope.check()
            if self._is_write:
                self._scope.check_write(self._params)

    def _advance_large(self, untried: list[Address]) -> None:
        """Sends a large request only where a small one is served, because its copies would share a narrow link."""
        check, upload = self._check, next((a for a in reversed(self._open) if a.is_sent), None)
        address, spare = min(untried, key=Address.rank), self._left() - self._timeout / 10
        is_first = not self._round and not self._rounds
        self._end_check()
        if not check and spare > 0 and (address.is_quiet() or not is_first):
            until = now() + (min(spare, self._timeout / 3) if is_first else spare)
            self._check = Check(self._transport, upload.address if upload else address, self._params, self._timeout, until)
        elif check and upload and check.is_first_serving():  # The copy may still be in a proxy's buffer.
            self._pause_until = now() + min(self._timeout / 10, spare)
        elif check and check.responder and check.responder.address not in self._refusals:
            if check.responder.address not in untried:  # The others cannot serve, so the round is over.
                self._end_round()
                return
            self._start(check.responder.address, self._share(len(untried)), False)
        else:
            self._start(address, self._share(len(untried)), False)

    def _end_check(self) -> None:
        check, self._check = self._check, None
        if check:
            check.task.close()

    def _rest_seconds(self) -> float:
        """How long ago an address must have failed for the next attempt to probe it."""
        if self._round or self._rounds or (self._wait and not self._is_stream):
            return math.inf
        return REST_SECONDS * (4 if self._is_local else 2 if self._is_write else 1)

    def _share(self, untried: int) -> float:
        left, least = min(self._left(), self._timeout) - 1.5 * self._grace(), self._timeout / 10
        share = min(left / untried, self._timeout / 3)
        is_first = not self._round and not self._rounds and untried > 1
        if is_first and self._io.is_asyncio and not self._is_poll and self._admission.callers() <= BURST_CALLERS:
            share = least  # The deadline of an enclosing asyncio.timeout() is unknown.
        return max(min(max(share, least), self._share_max), min(1.5 * self._transport.latency, left / 2))

    def _encode(self) -> list[bytes]:
        """The fields that are the same in all attempts, without the closing brace."""
        fields, parts = self._params.copy(), []
        for varying in "deadline_ms", "wait_ms" if self._wait else "", "stamp" if self._stamp else "":
            fields.pop(varying, None)
        if isinstance(fields.get("value"), bytes):  # The encoder would copy it twice, and search it for escapes.
            parts = [b'"value": {"b64": "', base64_of(fields.pop("value")), b'"}, ']
        return [ENCODER.encode(fields)[:-1].encode(), b", " if fields else b"", *parts]

    def _body(self, attempt: Attempt) -> list[bytes]:
        if (left := self._left()) <= 0:  # After a suspend, the cluster may have forgotten the write's `idem`.
            raise TimeoutError("no connection in time")
        self._check_locks()  # Connecting takes time, and may have identified the cluster.
        self._was_sent, parts = True, self._parts.copy()
        if self._wait:
            parts.append(b'"wait_ms": %d, ' % max(round((self._wait_until - now()) * 1000), 1))
        if self._attempts:
            if not self._number or not self._has_unanswered():  # Of overlapping attempts, only one takes effect.
                self._number = self._attempts.next()
            parts.append(b'"attempt": %d, ' % self._number)
        if self._stamp:
            attempt.stamp = self._stamp.take()
            parts.append(b'"stamp": %d, ' % attempt.stamp)
        if "cluster" not in self._params:
            parts.append(b'"cluster": %s, ' % ENCODER.encode(attempt.cluster).encode())
        if "fail_fast" not in self._params:
            parts.append(b'"fail_fast": true, ')
        seconds = min(left - self._grace(), self._node_seconds, self._hold_max())
        attempt.hold = math.inf if self._wait else seconds
        parts.append(b'"deadline_ms": %d}' % max(round(seconds * 1000), 1))
        return parts

    # Responses

    def _finish(self, attempt: Attempt) -> Reply | None:
        """Returns the attempt's reply if that ends the request."""
        reply, index = attempt.task.result, self._open.index(attempt)
        del self._open[index]
        if reply.status == 200 and _lacks_a_group(self._method, self._params, reply) and self._has_other_copy():
            # That group has stored no result, so the copy could delete keys there after the caller has gone on.
            reply = Reply(error="UNKNOWN", outcome="unknown", message="a group has refused its step; repeat the call")
            reply.status = 200
        if reply.status != 200 or "error" in reply:
            self._truncations += attempt.received_at() > 0
            self._record(attempt, reply)
            self._judge(attempt, reply)
            return None
        for overtaken in self._open[:index]:
            if overtaken.address is not attempt.address:
                overtaken.address.fail("no response in time")
        for other in self._round:  # While no address serves a group, that says nothing about any of them.
            if other.is_declined and other.address is not attempt.address:
                other.address.demote(other.task.result["message"])
        if self._was_stalled:
            self._admission.note_recovery()
        if attempt.is_probe or not self._is_local:
            attempt.address.succeed(reply.sent)
        if not self._is_local and not self._is_large and not self._wait:  # A like request will probe.
            self._transport.note_leader(attempt.address, reply.leader)
        if not self._wait:
            self._transport.latency = min(now() - attempt.began, self._timeout - self._left())
        self._transport.has_reached, reply.is_repeated = True, self._has_other_copy()
        self._result = reply
        # A later attempt may have taken over the wait for a lock. Closing its connection would leave the queue.
        return None if reply.get("place") and self._open[index:] else reply

    def _record(self, attempt: Attempt, reply: Reply) -> None:
        self._may_be_applied |= attempt.is_sent and reply["outcome"] != "not_done"
        if reply.status or not self._is_admitted:  # A node's error says more than a missing response.
            self._failure = Unavailable(reply["error"], self._describe(attempt, reply))

    def _describe(self, attempt: Attempt, reply: Reply) -> str:
        message = reply["message"]
        if self._scope and reply["error"] == "FENCED":
            message = self._scope.explain(message, self._params)
        # The first key of a transaction need not be the one that has failed.
        key = b"" if self._method == "kv.txn" else first_key(self._params)[:KEY_BYTES_SHOWN]
        subject = f"{self._method} of {key.decode(errors='replace')!r}" if key else self._method
        return f"{message} ({subject} at {attempt.address.endpoint.name})"

    def _judge(self, attempt: Attempt, reply: Reply) -> None:
        code = reply["error"]
        error = BY_CODE.get(code, NotApplied)(code, self._describe(attempt, reply))
        has_lost_results = code == "UNKNOWN" and _is_final(reply)
        if reply.status in FAILURE_STATUSES and not attempt.is_declined and not has_lost_results:
            attempt.address.fail(reply["message"])
        if isinstance(self._result, (Reply, OutcomeUnknown)):  # No error of another attempt changes that.
            return
        if has_lost_results:  # A retry would get the same error, but an open attempt may have the results.
            self._result = OutcomeUnknown(code, error.message)
            return
        if self._wait and code in ("TIMEOUT", "UNKNOWN"):
            self._node_seconds *= 2  # A commit takes longer than the poll.
        if not reply.status and not self._is_admitted and not self._is_poll:
            self._setbacks += 1
        if attempt.is_declined:
            self._judge_decline(attempt, reply)
        elif self._attempts and "attempt" in reply:
            self._attempts.correct(reply["attempt"])
            self._number, self._corrections = 0, self._corrections + 1
            self._round = [a for a in self._round if a is not attempt]
            if self._corrections == CORRECTIONS_MAX:
                self._attempts = None  # The nodes' clocks disagree. Mutual exclusion needs none of them.
        elif self._stamp and attempt.is_sent and "stamp" in reply:
            self._stamp.note_refusal(attempt.stamp, reply["stamp"], bytes.fromhex(reply.get("slots", "")), reply.sent)
            self._judge_stamp(attempt, error)
        elif code == "OTHER_CLUSTER":  # A load balancer may choose a node of the right cluster next time.
            self._foreign[attempt.address.endpoint.name] = error.message
        elif reply.status == 401 and attempt.is_reused:  # A new connection reloads the credentials.
            self._round = [a for a in self._round if a is not attempt]
        elif reply.status == 401 or code in ("COMPACTED", "TLS"):
            self._refusals[attempt.address] = error
        elif reply.status == 429 or reply.status in FAILURE_STATUSES:
            self._is_admitted |= reply.status != 0
            self._pause(2 * reply.get("retry_after_ms", 0) / 1000)
        elif not self._is_final:
            self._result, self._is_final = error, _is_final(reply)

    def _judge_decline(self, attempt: Attempt, reply: Reply) -> None:
        self._declined.add(attempt.address)
        self._is_admitted, self._setbacks = True, self._setbacks + 1
        if "cut_off_ms" not in reply:  # The next node would hold it too, so the place goes to another request first.
            self._setbacks, self._expiries = SETBACKS_MAX, self._expiries + 1
            self._pause(PAUSE_SECONDS)

    def _judge_stamp(self, attempt: Attempt, error: Error) -> None:
        self._is_admitted, self._corrections = True, self._corrections + 1
        if self._corrections <= CORRECTIONS_MAX:  # Later ones wait for the next round.
            self._round = [a for a in self._round if a is not attempt]
        if self._result is None:
            self._result = self._stamp_refusal = error

    def _replace_refused_stamp(self) -> None:
        """An attempt that may have been applied could be applied again with a new stamp, once its result has expired."""
        is_refused = self._result is not None and self._result is self._stamp_refusal
        if self._stamp and is_refused and not self._may_be_applied and not self._has_unanswered():
            self._stamp.replace()
            self._result = None


class Check(Call):
    """A small read of a large request's first key. It starts at `address`, and its owner ends it at `until`."""

    def __init__(self, transport: Transport, address: Address, params: Json, timeout: float, until: float) -> None:
        super().__init__(transport, Nested(), "kv.txn", {"compare": [rev(first_key(params), "=", 0)]}, timeout)
        self._address, self.until = address, until
        self._started: list[Attempt] = []
        self.responder: Attempt | None = None
        self.task = Task(self._ask())

    def is_first_serving(self) -> bool:
        return self.responder is not None and self.responder is self._started[0]

    async def _ask(self) -> None:
        with contextlib.suppress(Error):
            await self.run()

    def _start_first(self) -> None:
        return None

    def _choose(self, untried: list[Address]) -> tuple[Address, float, bool]:
        address = min(untried, key=Address.rank) if self._started else self._address
        return address, min(max(self._prompt(), self._timeout / 10), self._timeout / 3), False

    def _start(self, address: Address, share: float, is_probe: bool) -> None:
        super()._start(address, share, is_probe)
        self._started.append(self._open[-1])

    def _finish(self, attempt: Attempt) -> Reply | None:
        if attempt.task.result.status not in FAILURE_STATUSES:  # A missing permission to read is a response too.
            self.responder = self.responder or attempt
        return super()._finish(attempt)
