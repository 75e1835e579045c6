"""The deliveries that this node holds for HTTP clients, and the query by which an ack reaches them from any node."""

import asyncio
import secrets
from collections.abc import Iterator
from contextlib import contextmanager

from cluster.types import Query


class AckDelivery(Query, about="ack_delivery"):
    """`user` has stored the first `count` messages of a delivery. It gets one row if the node holds that.

    It would take `more` in the same response.
    """

    user: str
    token: str
    count: int
    more: int = 0


class HeldDeliveries:
    """Each belongs to an open response, so the limit of HTTP connections bounds their number."""

    def __init__(self) -> None:
        self._acks: dict[tuple[str, str], asyncio.Future[AckDelivery]] = {}  # by user and token

    @contextmanager
    def hold(self, user: str) -> Iterator[tuple[str, asyncio.Future[AckDelivery]]]:
        """Gives the token of a new delivery, and a future with its first ack."""
        token = secrets.token_hex(16)
        self._acks[user, token] = asyncio.get_running_loop().create_future()
        try:
            yield token, self._acks[user, token]
        finally:
            del self._acks[user, token]

    def answer_ack(self, query: AckDelivery) -> list[bool]:
        ack = self._acks.get((query.user, query.token))
        if ack is None:
            return []
        if not ack.done():
            ack.set_result(query)
        return [True]
