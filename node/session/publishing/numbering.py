"""Publishes the numbered messages of a link. Queues take each number once, so a link may send them again.

No message overtakes one that was refused. A queue sees to that for its own refusals (`SequenceWindow`), and the
channel for a mandatory message without a route: all behind it get a nack, until it is sent again.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from node.broker.effects import ALL_REFUSED, Overflowed
from node.broker.queues.commands.publishing import Move
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message.field_types import encode_shortstr
from node.message.published_run import MANDATORY_FLAG, PublishedRun
from node.session.publishing.bundle import Bundle, HeaderOptions
from node.session.publishing.bundler import Bundler
from node.session.publishing.publisher import Publisher
from node.session.publishing.receipt import RefusableReceipt
from node.session.publishing.route_cache import NO_OPTIONS, RETURN_PLAN, RoutePlan

NUMBER_MAX: Final = 1 << 62


@dataclass(slots=True)
class Numbering:
    """The numbers of a channel's next messages; see `MessageOptions`.

    Attributes:
        queue: takes them as they are, whatever their address and directives. "": they are routed.
        on_unroutable: gets the confirm number of a mandatory message without a route, before its nack.
        is_for_subscribers: `queue` stands for the subscribers of each message; see `route_to_subscribers`.
        unroutable: the number of such a message that has yet to come again.
        are_dead_letters: see `MessageOptions.was_dead_letter`.
    """

    sequence: int
    next_number: int
    low: int
    queue: str
    on_unroutable: Callable[[int], None]
    is_for_subscribers: bool = False
    unroutable: int | None = None
    are_dead_letters: bool = False

    def follow(self, earlier: Numbering) -> None:
        waiting = earlier.unroutable
        if (
            earlier.sequence == self.sequence
            and waiting is not None
            and self.low <= waiting < self.next_number
        ):
            self.unroutable = waiting

    def addressed(self, runs: list[PublishedRun]) -> list[PublishedRun]:
        """Runs are routed by their arguments alone, so their records keep exchange and routing key."""
        if not self.queue or self.is_for_subscribers:
            return runs
        args = encode_shortstr("") + encode_shortstr(self.queue) + bytes((MANDATORY_FLAG,))
        return [(args, count, packed) for _, count, packed in runs]


class NumberedBundler(Bundler):
    """The numbers of a command have no gaps, so only neighbours share a bundle. `bundles` stays empty."""

    __slots__ = ("_numbering",)

    def __init__(self, publisher: Publisher, first_seq: int, numbering: Numbering) -> None:
        super().__init__(publisher, first_seq)
        self._numbering = numbering

    @property
    def is_for_subscribers(self) -> bool:
        return self._numbering.is_for_subscribers

    @property
    def next_identity(self) -> tuple[int, int]:
        return self._numbering.sequence, self._numbering.next_number

    @property
    def _move(self) -> Move | None:
        """The messages of a link arrive as published ones do."""
        return None

    @property
    def _is_next_dead_letter(self) -> bool:
        return self._numbering.are_dead_letters

    def add(
        self,
        plan: RoutePlan,
        count: int,
        packed: bytes,
        size_bytes: int,
        header_options: HeaderOptions | None = None,
    ) -> None:
        if self._numbering.unroutable is not None:
            self._refuse(count, size_bytes)
            return
        if not self._fits_last_bundle(plan, len(packed)):
            self._open_bundle(plan)
        receipt = self._receipts[-1]
        bundle = receipt.bundles[0]
        if header_options is not None:
            bundle.header_options[bundle.count] = header_options
        bundle.count += count
        bundle.packed.append(packed)
        bundle.packed_bytes += len(packed)
        receipt.size_bytes += size_bytes
        self._advance_numbers(count, size_bytes)
        receipt.ranges = [(self.next_seq - bundle.count, self.next_seq - 1)]

    def drop(self, plan: RoutePlan, count: int, packed: bytes, size_bytes: int) -> None:
        numbering = self._numbering
        if plan is RETURN_PLAN and numbering.unroutable is None:
            numbering.unroutable = numbering.next_number
            numbering.on_unroutable(self.next_seq)
        if numbering.unroutable is None:
            numbering.next_number += count
            super().drop(plan, count, packed, size_bytes)
        else:
            self._refuse(count, size_bytes)

    def _fits_last_bundle(self, plan: RoutePlan, packed_bytes: int) -> bool:
        if not self._receipts or self._receipts[-1].ranges[0][1] + 1 != self.next_seq:
            return False
        bundle = self._receipts[-1].bundles[0]
        was_dead_letter = (bundle.options or NO_OPTIONS).was_dead_letter
        is_alike = bundle.plan is plan and was_dead_letter == self._is_next_dead_letter
        return is_alike and bundle.packed_bytes + packed_bytes <= RUN_BYTES_MAX_DEFAULT

    def _open_bundle(self, plan: RoutePlan) -> None:
        numbering, bundle, receipt = self._numbering, Bundle(plan), NumberedReceipt(self._publisher, plan)
        bundle.options = (plan.options or NO_OPTIONS)._replace(
            source_uid=numbering.sequence,
            source_low=numbering.low,
            source_seq=numbering.next_number,
            move=self._move,
            was_dead_letter=self._is_next_dead_letter,
        )
        receipt.bundles.append(bundle)
        self._receipts.append(receipt)

    def _refuse(self, count: int, size_bytes: int) -> None:
        self._publisher.confirm([(self.next_seq, self.next_seq + count - 1)], ok=False)
        self._publisher.session.release(size_bytes)
        self._advance_numbers(count, size_bytes)

    def _advance_numbers(self, count: int, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        self.next_seq += count
        self._numbering.next_number += count


class NumberedReceipt(RefusableReceipt):
    """A queue that has just been deleted, or has moved, counts as one that refuses: the link keeps the messages."""

    __slots__ = ()

    def answered(self, value: object) -> None:
        super().answered(ALL_REFUSED if value and not isinstance(value, Overflowed) else value)
