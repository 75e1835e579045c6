"""x-rtopic, as the community plugin of RabbitMQ has it, against examples and against the definition of topics."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.replication.version import FIRST
from node.broker.exchanges.topic_trie import split_words
from tests.broker.exchanges.driver import LoneExchange
from tests.broker.exchanges.topic_model import naive_match
from tests.broker.metadata.driver import MetadataDriver, exchange

LAMPS = ("hall.lamp", "hall.lamp.left", "kitchen.lamp", "kitchen.oven")


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("hall.lamp", ["hall.lamp"]),
        ("*.lamp", ["hall.lamp", "kitchen.lamp"]),
        ("hall.#", ["hall.lamp", "hall.lamp.left"]),
        ("#.lamp", ["hall.lamp", "kitchen.lamp"]),
        ("#.lamp.#", ["hall.lamp", "hall.lamp.left", "kitchen.lamp"]),
        ("#", list(LAMPS)),
        ("*", []),
        ("", []),
        ("cellar.lamp", []),
    ],
)
def test_message_reaches_the_queues_that_its_pattern_matches(pattern: str, expected: list[str]) -> None:
    """`*` in the routing key is one word of a binding key, `#` any number of words."""
    matched = LoneExchange("x-rtopic", *LAMPS).match(pattern)
    assert sorted(LAMPS[int(queue[1:])] for queue in matched) == expected


WORDS = st.lists(st.sampled_from(["a", "b", "", "*", "#"]), max_size=6).map(".".join)


@given(st.lists(WORDS, max_size=12, unique=True), st.lists(WORDS, min_size=1, max_size=3))
def test_match_agrees_with_the_definition_of_topics(keys: list[str], patterns: list[str]) -> None:
    """The roles are exchanged: what a topic exchange takes for a pattern is plain words in a binding here."""
    expected = [
        f"q{number}"
        for number, key in enumerate(keys)
        if any(naive_match(split_words(pattern), split_words(key)) for pattern in patterns)
    ]
    driver = MetadataDriver()
    driver.exchange("x", "x-rtopic")
    for number, key in enumerate(keys):
        driver.queue(f"q{number}")
        driver.bind("x", f"q{number}", key)
    assert sorted(driver.route_all("x", *patterns)) == sorted(expected)


def test_each_key_of_a_message_is_a_pattern() -> None:
    """Those in the headers CC and BCC too; a queue that two of them match gets the message once."""
    driver = MetadataDriver()
    driver.exchange("x", "x-rtopic")
    for lamp in LAMPS:
        driver.queue(lamp)
        driver.bind("x", lamp, lamp)
    assert driver.route_all("x", "*.oven", "kitchen.#") == ["kitchen.lamp", "kitchen.oven"]


def test_type_is_refused_until_all_members_know_it() -> None:
    """An older node refuses the declaration, so a newer one must too."""
    driver = MetadataDriver()
    driver.machine.version = FIRST
    assert driver.error(exchange("x", "x-rtopic")) == "406 unknown exchange type 'x-rtopic'"
    delayed = exchange("x", "x-delayed-message", arguments={"x-delayed-type": "x-rtopic"})
    assert "must be an existing exchange type" in driver.error(delayed)
