#!/usr/bin/env python3
"""docs/examples/web_service.py - an asyncio web service with a cache, a registration and an election.

    web_service.py HOST:PORT

Each instance caches the keys below price/, and registers as {web}HOST:PORT. The elected
instance also counts up the key report/runs. SIGTERM or SIGINT ends the registration and
the leadership first, and then completes the open requests.

    GET /price/NAME   a price from the cache, which is also served during an outage
    GET /role         "leader" or "standby"

The client finds the cluster through KVCTL_ENDPOINTS or KVCTL_CONTEXT; see docs/python.md.
"""
import asyncio
import logging
import signal
import sys

import kvd
import kvd.aio

TTL = 10
REQUEST_TIMEOUT = 3
RETRYABLE = (kvd.Fenced, kvd.Unavailable, kvd.OutcomeUnknown)
log = logging.getLogger("web")


class Service:
    def __init__(self, kv: kvd.aio.Client, address: str) -> None:
        self.kv = kv
        self.address = address
        self.prices: dict[str, str] = {}
        self.has_prices = asyncio.Event()
        self.is_leader = False
        self.requests: set[asyncio.Task[None]] = set()

    async def run(self) -> None:
        """Serves until it is cancelled. An error such as Denied ends all tasks."""
        host, port = self.address.rsplit(":", 1)
        server = await asyncio.start_server(self.accept, host, int(port), start_serving=False)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self.cache())
                await self.has_prices.wait()
                await server.start_serving()
                tasks.create_task(self.register())
                tasks.create_task(self.campaign())
        finally:
            server.close()
            await asyncio.gather(*self.requests)

    async def cache(self) -> None:
        while True:
            try:
                async for self.prices in self.kv.follow("price/"):
                    self.has_prices.set()
            except kvd.Unavailable as error:  # Only before the first result.
                log.warning("waiting for the cluster: %s", error)

    async def register(self) -> None:
        name = "{web}" + self.address
        while True:
            try:
                async with self.kv.lease(name, ttl=TTL, raise_if_lost=True) as lease:
                    await lease.put(name, "ready")
                    await lease.lost.wait()
            except RETRYABLE as error:
                log.warning("registering again: %s", error)

    async def campaign(self) -> None:
        while True:
            try:
                async with self.kv.election("report", self.address, ttl=TTL) as leader:
                    await self.lead(leader)
            except RETRYABLE as error:
                log.warning("campaigning again: %s", error)

    async def lead(self, leader: kvd.aio.Lock) -> None:
        """Runs the leader's job, and interrupts it when the leadership is lost."""
        self.is_leader = True
        log.info("leadership begins")
        # Before Python 3.13, a TaskGroup can lose a cancellation that arrives while a task fails.
        job, lost = asyncio.create_task(self.report()), asyncio.create_task(leader.lost.wait())
        try:
            await asyncio.wait([job, lost], return_when=asyncio.FIRST_COMPLETED)
            if job.done():
                job.result()
        finally:
            job.cancel()
            lost.cancel()
            self.is_leader = False
            log.info("leadership ends")

    async def report(self) -> None:
        while True:
            await self.kv.incr("report/runs")  # Carries the election's token, so a former leader is refused.
            await asyncio.sleep(1)

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self.respond(reader, writer))
        self.requests.add(task)
        task.add_done_callback(self.requests.discard)

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                method, path, _ = (await reader.readuntil(b"\r\n\r\n")).decode().split(" ", 2)
                text = self.page(path) if method == "GET" else None
                status = b"404 Not Found" if text is None else b"200 OK"
                body = (text or "").encode(errors="surrogateescape") + b"\n"
                writer.write(b"HTTP/1.0 %s\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))
                await writer.drain()
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            log.debug("request dropped: %r", error)
        finally:
            writer.close()

    def page(self, path: str) -> str | None:
        if path == "/role":
            return "leader" if self.is_leader else "standby"
        return self.prices.get(path.removeprefix("/"))


async def main(address: str) -> None:
    async with kvd.aio.Client() as kv:
        service = asyncio.create_task(Service(kv, address).run())
        for number in signal.SIGTERM, signal.SIGINT:
            asyncio.get_running_loop().add_signal_handler(number, service.cancel)
        try:
            await service
        except asyncio.CancelledError:
            log.info("stopped")


if __name__ == "__main__":
    if len(sys.argv) != 2 or ":" not in sys.argv[1]:
        sys.exit("usage: web_service.py HOST:PORT")
    logging.basicConfig(level=logging.INFO, format="%(created).6f %(levelname)s %(name)s: %(message)s")
    asyncio.run(main(sys.argv[1]))
