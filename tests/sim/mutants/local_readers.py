"""Planted bugs in readers that read the replica of their own node."""

from typing import Any

import pytest

from node.broker.queues.streams import local_reading, readers
from node.protocols.stream.session.subscribing import SubscriptionChannel
from node.session.delivery.local_reader import LocalReader

Patch = pytest.MonkeyPatch


def a_local_reader_is_not_woken(patch: Patch) -> None:
    patch.setattr(local_reading, "note_for_wake", lambda *_: None)


def a_window_opens_before_the_last_report(patch: Patch) -> None:
    patch.setattr(LocalReader, "report", lambda _reader: None)


def a_report_passes_a_message(patch: Patch) -> None:
    original = readers.follow_local_reader
    patch.setattr(
        readers, "follow_local_reader", lambda *values: original(*values[:-1], (1, values[-1][-1] + 1))
    )


def the_parts_of_a_run_share_their_chunks(patch: Patch) -> None:
    def key_of(_channel: SubscriptionChannel, reader: Any, piece: Any) -> tuple[int, ...]:
        return (reader.group, *piece[:2])

    patch.setattr(SubscriptionChannel, "key_of", key_of)


MUTANTS = [
    (a_local_reader_is_not_woken, 3),
    (a_window_opens_before_the_last_report, 1),
    (a_report_passes_a_message, 2),
    (the_parts_of_a_run_share_their_chunks, 1),
]
"""Each with a seed that notices it."""
