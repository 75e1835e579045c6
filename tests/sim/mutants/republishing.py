"""Planted bugs in how a copy is told from a resend, and in what links do with CC. Release 1.1.0 had the first four."""

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from node.links.amqp import destination
from node.links.amqp10 import messages
from node.message import identity
from node.message.field_types import Table
from node.session.channels import channel
from node.session.publishing import digests
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch


@found_as("dropped: the copy")
def a_retry_passes_for_a_resend(patch: Patch) -> None:
    patch.setattr(digests, "content_of", lambda dedup_id, *_: b"content of " + dedup_id)


@found_as("dropped: the dead letter")
def a_shovel_destroys_the_dead_letters_that_it_sends_back(patch: Patch) -> None:
    """They get a stamp neither when they die, nor from their delivery to the shovel, nor from the shovel.

    And without a stamp, the id alone counts, as with `x-dedup-by: id`.
    """

    def content_of(
        dedup_id: bytes, address: identity.Address, header: bytes, headers: Table, *rest: Any
    ) -> bytes:
        is_copy = identity.is_copy(headers)
        return identity.content_of(dedup_id, address, header, headers, *rest) if is_copy else dedup_id

    patch.setattr(digests, "content_of", content_of)
    patch.setattr("node.session.forwarding.dead_letter_routing.stamp_as_copy", lambda *_: None)
    patch.setattr("node.links.shovel.kind.stamp_dead_letter", lambda _: None)
    places_of = channel.places_of
    patch.setattr(
        channel,
        "places_of",
        lambda session, holder, slices: [] if holder.options.link else places_of(session, holder, slices),
    )


@found_as(("multiplied", "misrouted"))
def a_shovel_routes_by_cc(patch: Patch) -> None:
    patch.setattr(destination, "without_routes", lambda header: header)


@found_as(("multiplied", "misrouted"))
def a_shovel_of_amqp_1_0_routes_by_cc(patch: Patch) -> None:
    patch.setattr(messages, "without_routes", lambda header: header)


@found_as("dropped")
def all_deliveries_of_an_id_have_one_stamp(patch: Patch) -> None:
    places_of = channel.places_of
    patch.setattr(channel, "places_of", lambda *arguments: [0] * len(places_of(*arguments)))


@found_as("multiplied: the copy")
def a_redelivery_has_a_new_stamp(patch: Patch) -> None:
    places_of, numbers = channel.places_of, count()
    patch.setattr(channel, "places_of", lambda *arguments: [next(numbers) for _ in places_of(*arguments)])


@found_as("multiplied: the copy")
def the_resend_of_a_copy_is_stored(patch: Patch) -> None:
    numbers = count()
    _add_to_content_of_copies(patch, lambda _: next(numbers))


@found_as("multiplied")
def the_marks_of_a_shovel_make_its_resend_new(patch: Patch) -> None:
    _add_to_content_of_copies(
        patch, lambda headers: [each for each in sorted(headers.items()) if "shovel" in each[0]]
    )


def _add_to_content_of_copies(patch: Patch, more: Callable[[Table], object]) -> None:
    def content_of(
        dedup_id: bytes, address: identity.Address, header: bytes, headers: Table, *rest: Any
    ) -> bytes:
        content = identity.content_of(dedup_id, address, header, headers, *rest)
        return content + repr(more(headers)).encode() if identity.is_copy(headers) else content

    patch.setattr(digests, "content_of", content_of)


MUTANTS: list[tuple[Any, int]] = [
    (a_retry_passes_for_a_resend, 6),
    (a_shovel_destroys_the_dead_letters_that_it_sends_back, 6),
    (a_shovel_routes_by_cc, 1),
    (a_shovel_of_amqp_1_0_routes_by_cc, 11),
    (all_deliveries_of_an_id_have_one_stamp, 1),
    (a_redelivery_has_a_new_stamp, 6),
    (the_resend_of_a_copy_is_stored, 6),
    (the_marks_of_a_shovel_make_its_resend_new, 47),
]
"""Each with a seed that notices it."""
