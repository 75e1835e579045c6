"""Answers leave in the order of their requests."""

import random

import pytest

from node.connection.answer_order import AnswerOrder


@pytest.mark.parametrize("seed", range(5))
def test_ranges_that_finish_in_any_order_are_answered_in_that_of_their_requests(seed: int) -> None:
    rng, sent = random.Random(seed), []
    order = AnswerOrder(lambda kind, ids, outcome: sent.extend((kind, each, outcome) for each in ids))
    for first in range(1, 61, 4):
        assert order.expect(first % 3, [-seq for seq in range(first, first + 4)]) == first
    order.answer(7, [-61], "at once")
    cuts = [0, *sorted(rng.sample(range(1, 60), 12)), 60]
    ranges, outcomes = [(cuts[at] + 1, cuts[at + 1]) for at in range(13)], {}
    for first, last in rng.sample(ranges, len(ranges)):
        order.finish(first, last, first)
        outcomes |= dict.fromkeys(range(first, last + 1), first)
        assert order.oldest_seq == len(sent) + 1
        assert [order.id_of(seq) for seq in range(63)] == [
            -seq if len(sent) < seq <= 61 else None for seq in range(63)
        ]
    kinds = {seq: (seq - (seq - 1) % 4) % 3 for seq in outcomes}
    assert sent == [*[(kinds[seq], -seq, outcomes[seq]) for seq in range(1, 61)], (7, -61, "at once")]
