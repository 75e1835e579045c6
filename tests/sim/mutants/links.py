"""Planted bugs in links, and in the numbered messages at their two ends."""

from typing import Any

import pytest

from node.broker.queues.checkpoint import duplicates
from node.broker.queues.commands.links import sequence_of
from node.broker.queues.handlers import consuming, link_consumers
from node.broker.queues.state.sequence_window import SequenceWindow
from node.links.amqp.destination import AmqpDestination
from node.links.amqp.source import AmqpSource
from node.links.ends import Message
from node.links.link import Link
from node.session.delivery.link_consumer import LinkConsumer
from node.session.publishing import numbering
from node.session.publishing.numbering import Numbering
from node.session.publishing.route_cache import RoutePlan
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch


@found_as("twice")
def a_destination_does_not_deduplicate(patch: Patch) -> None:
    original = SequenceWindow.accept

    def accept(window: SequenceWindow, low: int, first: int, count: int) -> list[tuple[int, int]]:
        original(window, low, first, count)
        return [(first, first + count - 1)]

    patch.setattr(SequenceWindow, "accept", accept)


@found_as(("twice", "states differ"))
def a_checkpoint_forgets_the_numbers_of_a_link(patch: Patch) -> None:
    original = duplicates.SequenceWindow
    patch.setattr(duplicates, "SequenceWindow", lambda *_: original())


@found_as("lost")
def a_link_acks_before_the_confirm(patch: Patch) -> None:
    on_messages, ack = AmqpSource.on_messages, AmqpSource.ack

    def ack_at_once(source: AmqpSource, messages: list[Message]) -> None:
        on_messages(source, messages)
        ack(source, messages, is_oldest=True)

    patch.setattr(AmqpSource, "on_messages", ack_at_once)
    patch.setattr(AmqpSource, "ack", lambda *_, **__: None)


@found_as("lost")
def a_link_acks_what_a_confirm_has_overtaken(patch: Patch) -> None:
    ack = AmqpSource.ack
    patch.setattr(AmqpSource, "ack", lambda source, messages, **_: ack(source, messages, is_oldest=True))


@found_as("lost")
def a_link_takes_a_refusal_for_a_confirm(patch: Patch) -> None:
    patch.setattr(Link, "refused", lambda link, messages, _reason: link.confirmed(messages))


@found_as("lost")
def an_unroutable_message_of_a_link_is_confirmed(patch: Patch) -> None:
    original = numbering.NumberedBundler.drop

    def drop(bundler: Any, _plan: Any, *rest: Any) -> None:
        original(bundler, RoutePlan(()), *rest)

    patch.setattr(numbering.NumberedBundler, "drop", drop)


@found_as("lost")
def a_link_raises_its_low_mark_too_soon(patch: Patch) -> None:
    send = AmqpDestination.send
    patch.setattr(
        AmqpDestination, "send", lambda end, messages, _low: send(end, messages, messages[0].number)
    )


@found_as("lost")
def all_consumers_of_a_link_share_one_sequence(patch: Patch) -> None:
    patch.setattr(link_consumers, "sequence_of", lambda _drawn: sequence_of(1))


@found_as("twice")
def nothing_is_reserved_for_a_link_that_has_failed(patch: Patch) -> None:
    patch.setattr(consuming, "try_reserve", lambda *_: False)


@found_as("twice")
def numbers_are_lost_at_the_take_over_of_a_link(patch: Patch) -> None:
    patch.setattr(LinkConsumer, "sequence_of", lambda consumer, _piece: consumer.sequences[-1][1])


@found_as("twice")
def a_paused_link_returns_what_may_have_arrived(patch: Patch) -> None:
    patch.setattr(Message, "is_in_doubt", property(lambda _: False, lambda *_: None))


@found_as("out of order")
def a_link_overtakes_what_a_full_queue_has_refused(patch: Patch) -> None:
    patch.setattr(SequenceWindow, "try_admit_in_order", lambda *_: True)


@found_as("out of order")
def a_link_overtakes_what_had_no_route(patch: Patch) -> None:
    patch.setattr(Numbering, "follow", lambda *_: None)


@found_as("no progress")
def a_link_does_not_notice_a_silent_destination(patch: Patch) -> None:
    patch.setattr(AmqpDestination, "tick", lambda _end: None)


MUTANTS = [
    (a_destination_does_not_deduplicate, 1),
    (a_link_acks_before_the_confirm, 1),
    (a_link_takes_a_refusal_for_a_confirm, 1),
    (an_unroutable_message_of_a_link_is_confirmed, 1),
    (a_link_raises_its_low_mark_too_soon, 7),
    (all_consumers_of_a_link_share_one_sequence, 2),
    (nothing_is_reserved_for_a_link_that_has_failed, 2),
    (numbers_are_lost_at_the_take_over_of_a_link, 1),
    (a_link_overtakes_what_a_full_queue_has_refused, 8),
    (a_checkpoint_forgets_the_numbers_of_a_link, 2),
    (a_link_does_not_notice_a_silent_destination, 49),
]
"""Each with a seed that notices it; 0: none is known, and the hunt must search."""

OVERTAKEN_MUTANTS = [(a_link_acks_what_a_confirm_has_overtaken, 6)]
IN_DOUBT_MUTANTS = [(a_paused_link_returns_what_may_have_arrived, 1)]
UNBOUND_MUTANTS = [(a_link_overtakes_what_had_no_route, 4)]
