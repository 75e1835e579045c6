"""Planted bugs in AMQP 1.0 and STOMP; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.message.channel_events import ACKED
from node.protocols.amqp10.connection import session
from node.protocols.amqp10.session.consuming import ConsumingLink
from node.protocols.stomp.connection.receipts import Receipts
from node.session.channels import commit as tx
from tests.sim.mutants.general import windows_are_passed_by_one
from tests.sim.mutants.queues import needs

Patch = pytest.MonkeyPatch


@needs({"AMQP 1.0"})
def amqp10_drain_does_not_ask_the_group(patch: Patch) -> None:
    original = ConsumingLink.execute

    def execute(link: ConsumingLink, method: Any) -> None:
        original(link, method)
        if link.wire.is_draining:
            link.wire.drained()

    patch.setattr(ConsumingLink, "execute", execute)


@needs({"AMQP 1.0"})
def amqp10_released_counts_as_accepted(patch: Patch) -> None:
    original = session.Settle
    patch.setattr(session, "Settle", lambda link, _outcome, *rest: original(link, ACKED, *rest))


@needs({"STOMP"})
def stomp_receipt_vouches_for_all_earlier_frames(patch: Patch) -> None:
    original = Receipts.done

    def done(receipts: Receipts, ranges: list[tuple[int, int]], version: str) -> list[bytes]:
        last = max([last for _, last in ranges], default=0)
        return original(
            receipts, [(receipts.oldest_seq, last)] if last >= receipts.oldest_seq else [], version
        )

    patch.setattr(Receipts, "done", done)


@needs({"AMQP 1.0"})
def link_credit_is_passed_by_one(patch: Patch) -> None:
    windows_are_passed_by_one(patch)


@needs({"late commits"})
def commits_do_not_check_their_deliveries(patch: Patch) -> None:
    """A commit succeeds although a timeout has given its delivery to another consumer."""
    prepare = tx.prepare
    patch.setattr(tx, "prepare", lambda request_id, _, dependent: prepare(request_id, (), dependent))


MUTANTS = [
    (commits_do_not_check_their_deliveries, 36),
    (amqp10_drain_does_not_ask_the_group, 11),
    (amqp10_released_counts_as_accepted, 11),
    (stomp_receipt_vouches_for_all_earlier_frames, 17),
    (link_credit_is_passed_by_one, 7),
]
