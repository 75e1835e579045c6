"""Effects survive the way to a gateway."""

import pytest

from node.broker.attempts import Redelivery
from node.broker.effects import Cancelled, Deliver, Slice
from node.relay import effect_codec, payload
from tests.relay.samples import EFFECTS, FIRST, SECOND


@pytest.mark.parametrize("effect", EFFECTS, ids=repr)
def test_effect_comes_back_with_its_types(effect: object) -> None:
    numbers, _, blobs = effect_codec.encode([(7, [effect])])
    received, _, blobs = payload.unpack(payload.pack(numbers, (), blobs))
    assert repr(effect_codec.decode(iter(received), 0, blobs)) == repr([effect])


@pytest.mark.parametrize("count", [0, 1, 0xFFFF])
def test_delivery_count_travels_in_the_numbers_that_release_1_0_reads(count: int) -> None:
    effect = Deliver(8, [Slice(5, 18, 0, 2, 1, Redelivery(attempts=0, delivery_count=count))])
    numbers, _, _ = effect_codec.encode([(7, [effect])])
    assert numbers[6:] == [5, 18, 0, 2, 1, 1 + count, 0]
    assert effect_codec.decode(iter(numbers), 0) == [effect]


def test_attempts_from_release_1_0_are_the_delivery_count() -> None:
    numbers = [7, 1, effect_codec.DELIVER, 8, 0, 1, *SECOND[:5], 1, 4]
    assert effect_codec.decode(iter(numbers), 0) == [Deliver(8, [SECOND])]


def test_decode_leaves_out_the_entries_up_to_the_cursor() -> None:
    numbers, _, _ = effect_codec.encode([(index, [Cancelled(index)]) for index in (3, 4, 5)])
    assert effect_codec.decode(iter(numbers), 4) == [Cancelled(5)]


def test_encode_names_the_messages_of_gets_and_deliveries() -> None:
    assert effect_codec.encode([(7, EFFECTS)])[1] == [FIRST, SECOND, FIRST, SECOND, FIRST, FIRST]


def test_rejections_keep_their_numbers_between_releases() -> None:
    names = [rejection.name for rejection in effect_codec.REJECTIONS]
    assert names[:5] == ["NO_QUEUE", "IN_USE", "NOT_EMPTY", "EXCLUSIVE_USE", "DUPLICATE"]
