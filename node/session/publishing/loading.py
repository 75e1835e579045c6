"""Publishes the messages of `warren load`: numbered like those of a link, and stored like those of a move.

Their runs are not marked as special, so no directive acts on them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby

from node.broker.queues.commands.publishing import Move
from node.errors import ResourceError
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message.dumped import DumpedMessage
from node.message.published_run import PublishedRun
from node.session.clients.client import ClientSession
from node.session.publishing.bundle import HeaderOptions
from node.session.publishing.numbering import NumberedBundler, Numbering
from node.session.publishing.route_cache import RoutePlan


@dataclass(slots=True)
class LoadNumbering(Numbering):
    """It also has the messages, from the number `low` on."""

    messages: Sequence[DumpedMessage] = ()

    def runs(self) -> list[PublishedRun]:
        """The messages of a run are all dead letters, or none. `addressed` gives it its arguments."""
        runs: list[PublishedRun] = []
        for _, alike in groupby(self.messages, lambda message: message.is_dead_letter):
            records: list[bytes] = []
            size_bytes = 0
            for message in alike:
                if records and size_bytes + len(message.record) > RUN_BYTES_MAX_DEFAULT:
                    runs.append((b"\0", len(records), b"".join(records)))
                    records, size_bytes = [], 0
                records.append(message.record)
                size_bytes += len(message.record)
            runs.append((b"\0", len(records), b"".join(records)))
        return runs


def prepare_session(session: ClientSession) -> None:
    """Raises ResourceError: unlike a single message of the HTTP API, a load is not spared by an alarm or a quota."""
    if reason := session.context.pressure.block_reason(session.vhost):
        raise ResourceError(f"publishers are blocked: {reason}")
    session.writes_to_queues = True  # type: ignore[misc]  # the session of the HTTP API has no slots


class LoadBundler(NumberedBundler):
    """Adds what the file says beside each record."""

    __slots__ = ()
    _numbering: LoadNumbering

    def add(
        self,
        plan: RoutePlan,
        count: int,
        packed: bytes,
        size_bytes: int,
        header_options: HeaderOptions | None = None,
    ) -> None:
        numbering = self._numbering
        first = numbering.next_number - numbering.low
        super().add(plan, count, packed, size_bytes, header_options)
        if numbering.unroutable is None:
            bundle = self._receipts[-1].bundles[0]
            for position, message in enumerate(
                numbering.messages[first : first + count], bundle.count - count
            ):
                if message.deliver_at_ms:
                    bundle.header_options[position] = HeaderOptions(deliver_at_ms=message.deliver_at_ms)

    @property
    def _move(self) -> Move:
        return Move()

    @property
    def _is_next_dead_letter(self) -> bool:
        numbering = self._numbering
        return numbering.messages[numbering.next_number - numbering.low].is_dead_letter
