"""Listings in pages, whose size follows the speed of the link, for both clients."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ._data import Item, Json, take_items
from ._errors import Unavailable

if TYPE_CHECKING:
    from ._requests import Requests

PAGE_KEYS_MAX, PAGE_BYTES_MAX = 10_000, 2 << 20  # The nodes' limits.
SHARE_MIN = 1 / 256


class Window:
    """The share of the nodes' limits that the next step of a listing or a deletion asks for."""

    def __init__(self, share: float) -> None:
        self.share = share
        self._distance = 0.0  # The time that a step takes whatever its size.

    def keys(self) -> int:
        return math.ceil(PAGE_KEYS_MAX * self.share)

    def note_reply(self, seconds: float, timeout: float) -> None:
        self._distance = seconds if self.share == SHARE_MIN else min(self._distance, seconds)
        is_quick = seconds - self._distance <= timeout / 10
        self.share = min(2 * self.share, 1) if is_quick else max(self.share / 2, SHARE_MIN)


class Pages:
    """Reads a range page by page, while `has_more`. `pos` is the position of the first page."""

    def __init__(self, params: Json, limit: int | None = None, keys_only: bool = False) -> None:
        if limit is not None and limit < 0:
            raise ValueError("limit must not be negative")
        self._params = {**params, "leased": True, "long_ttl": True}
        self._left, self._keys_only = math.inf if limit is None else limit, keys_only
        self._window = Window(1)  # A result within the limits of a snapshot is then one atomic page.
        self.has_more, self.is_paged, self.pos = self._left > 0, False, ""

    async def read(self, client: "Requests") -> Iterator[Item]:
        page = await self._fetch(client)
        self._left -= len(page["items"])
        self._params["begin"] = page["next"]
        self.has_more, self.pos = page["more"] and self._left > 0, self.pos or page.get("token", "")
        self.is_paged |= self.has_more
        return (item._replace(value="") for item in take_items(page)) if self._keys_only else take_items(page)

    async def _fetch(self, client: "Requests") -> Json:
        window, may_restart = self._window, not self.is_paged
        while True:
            size = {"limit": min(self._left, window.keys()), "limit_bytes": int(PAGE_BYTES_MAX * window.share)}
            began = client._io.clock()
            try:
                page = await client._call("kv.range", {**self._params, **size})
            except Unavailable as error:
                if not error._is_slow or window.share == SHARE_MIN:
                    raise
                window.share = SHARE_MIN  # With halving, a cluster that does not respond would cost many timeouts.
            else:
                is_split = window.share == SHARE_MIN and page["more"] and len(page["items"]) < self._left
                if is_split and may_restart:  # The cause may have been an outage, which must not split the result.
                    window.share, may_restart = 1, False
                    continue
                window.note_reply(client._io.clock() - began, client._timeout)
                return page
