"""Envelopes come out of protobuf as they went in."""

from collections import Counter
from dataclasses import fields
from typing import get_args

import pytest

from cluster.raft import rpc
from cluster.replication.envelope import Envelope, Flows, PeerMessage, StoredBytes
from cluster.transport.codec import from_bytes, serialize, to_bytes
from cluster.transport.send_queue import BULK_MESSAGE_TYPES, merge, split_by_lane
from tests.cluster.transport.samples import ENTRIES, MESSAGES, PEER_MESSAGES, full_envelope


def sent(envelope: Envelope) -> Envelope:
    return from_bytes(to_bytes(envelope), sender=1, boot=77, receiver=2)


def test_every_message_kind_is_tried() -> None:
    """A kind that is added to Raft, or to the peer messages, must be added to the wire."""
    assert {message.KIND for message in MESSAGES} == set(rpc.RpcKind)
    assert {type(message) for message in PEER_MESSAGES} == set(get_args(PeerMessage))


def test_every_field_is_tried() -> None:
    """A field that is added to a message must be added to the wire: some message here has it set."""
    for kind in {type(message) for message in MESSAGES}:
        for field in fields(kind):
            values = [getattr(message, field.name) for message in MESSAGES if type(message) is kind]
            assert any(values), f"{kind.__name__}.{field.name} is never set"


def test_envelope_survives_the_wire() -> None:
    """Nothing is lost, and everything has its type back."""
    assert sent(full_envelope()) == full_envelope()
    assert sent(Envelope(1, 77, 0)) == Envelope(1, 77, 0)


def test_splitting_and_merging_lose_nothing() -> None:
    """Bulk and control travel apart; together they are the envelope."""
    split = split_by_lane(full_envelope())
    assert split.control is not None and split.bulk is not None
    assert [message for _, message in split.bulk.messages] == MESSAGES[:2]
    assert [message for _, message in split.control.messages] == MESSAGES[2:]
    assert split.bulk_bytes > sum(len(entry.data) for entry in ENTRIES)
    merge(split.bulk, split.control)
    whole = full_envelope()
    large = [message for message in PEER_MESSAGES if type(message) in BULK_MESSAGE_TYPES]
    whole.peer_messages = [
        *large,
        *[message for message in PEER_MESSAGES if type(message) not in BULK_MESSAGE_TYPES],
    ]
    assert split.bulk == whole
    assert split_by_lane(Envelope(1, 77, 78)).bulk is None


def test_stored_bytes_of_a_vhost_with_stray_bytes_arrive() -> None:
    sizes = Counter({"/": 1 << 40, "\u00e4": 1, "\udc80": 2})
    (stored,) = sent(Envelope(1, 77, 78, peer_messages=[StoredBytes(4, sizes)])).peer_messages
    assert [stored.by_vhost[name] for name in (*sizes, "other")] == [1 << 40, 1, 2, 0]


def test_row_of_another_width_is_refused() -> None:
    with pytest.raises(ValueError, match="a malformed row of flows"):
        from_bytes(
            serialize(Envelope(1, 77, 78, peer_messages=[Flows(4, ((5,),))])), sender=1, boot=77, receiver=2
        )
