"""The topic trie, AMQP 3.1.3.3, against examples and against the definition."""

import random
from typing import Any
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.broker.exchanges import topic_trie
from node.broker.exchanges.topic_trie import TopicTrie, split_words
from tests.broker.exchanges.topic_model import naive_match
from tests.broker.metadata.driver import MetadataDriver
from tests.counting import counted


def bound(trie: TopicTrie[Any], key: str) -> list[Any]:
    return [each for node in trie.reached(key) for each in node.bound]


def matches(pattern: str, key: str) -> bool:
    trie: TopicTrie[str] = TopicTrie()
    trie.add(pattern, "bound")
    return bound(trie, key) == ["bound"]


@pytest.mark.parametrize(
    ("pattern", "key", "expected"),
    [
        ("a.b", "a.b", True),
        ("a.b", "a.c", False),
        ("a.*", "a.b", True),
        ("a.*", "a", False),
        ("a.*", "a.b.c", False),
        ("*", "", False),
        ("*", ".", False),
        ("*.*", ".", True),
        ("a.*.c", "a..c", True),
        ("#", "", True),
        ("#", "a.b.c", True),
        ("a.#", "a", True),
        ("#.a", "a", True),
        ("#.a.#", "b.a.c.d", True),
        ("#.#", "", True),
        ("#.*", "", False),
        ("*.#", "a", True),
        ("a.#.b.#.c", "a.b.x.b.c", True),
        ("a.#.b.#.c", "a.c", False),
        ("", "", True),
        ("", "a", False),
        ("a.", "a.", True),
        ("a.", "a", False),
        ("*", "#", True),
        ("a", "*", False),
        ("a", "#", False),
    ],
)
def test_pattern_matches_routing_key(pattern: str, key: str, expected: bool) -> None:
    """`*` matches a single word, `#` matches zero or more words."""
    assert matches(pattern, key) is expected


WORDS = st.lists(st.sampled_from(["a", "b", "", "*", "#"]), max_size=6).map(".".join)


@given(st.lists(WORDS, max_size=12), st.lists(WORDS, max_size=6), st.data())
def test_trie_agrees_with_definition_while_bindings_come_and_go(
    patterns: list[str], keys: list[str], data: st.DataObject
) -> None:
    """Whatever was added and removed, the trie finds what the definition finds, each once."""
    trie: TopicTrie[int] = TopicTrie()
    for uid, pattern in enumerate(patterns):
        trie.add(pattern, uid)
    remaining = dict(enumerate(patterns))
    for uid in data.draw(st.lists(st.sampled_from(sorted(remaining)), unique=True)) if remaining else []:
        trie.remove(remaining.pop(uid), uid)
    for key in keys:
        expected = [uid for uid in remaining if naive_match(split_words(remaining[uid]), split_words(key))]
        assert sorted(bound(trie, key)) == expected


@given(st.lists(WORDS, max_size=12))
def test_trie_is_empty_when_all_is_removed(patterns: list[str]) -> None:
    """No node stays behind: a client that binds and unbinds for ever leaks nothing."""
    trie: TopicTrie[int] = TopicTrie()
    for uid, pattern in enumerate(patterns):
        trie.add(pattern, uid)
    for uid, pattern in enumerate(patterns):
        trie.remove(pattern, uid)
    assert not trie.root.children and not trie.root.bound


def test_many_hashes_do_not_explode() -> None:
    """A pattern of 60 hashes against 120 words takes a few steps for each pair, where backtracking takes for ever."""
    trie: TopicTrie[int] = TopicTrie()
    trie.add(".".join(["#", "a"] * 60 + ["b"]), 1)
    with counted() as work:
        assert bound(trie, ".".join(["a"] * 120)) == []
    assert work.lines < 50 * 60 * 120


@given(st.lists(WORDS, max_size=12), st.lists(WORDS, max_size=6), st.integers(1, 40))
def test_keys_that_share_a_walk_match_as_each_alone(patterns: list[str], keys: list[str], size: int) -> None:
    """No wildcard reaches from one key into the next."""
    trie: TopicTrie[int] = TopicTrie()
    for uid, pattern in enumerate(patterns):
        trie.add(pattern, uid)
    with mock.patch.object(topic_trie, "POSITIONS_MAX", size):
        together = set(trie.reached(*keys))
    assert together == {node for key in keys for node in trie.match_within_limit(key, 1000) or ()}


@pytest.mark.parametrize("key_count", [1, 50])
@pytest.mark.parametrize("exchange_type", ["topic", "x-rtopic"])
def test_message_costs_a_few_steps_for_each_word_of_the_bindings(exchange_type: str, key_count: int) -> None:
    """Neither the words of its keys nor their number multiply that."""
    draw = random.Random(1)
    patterns = [".".join([f"#.{draw.choice('ab*')}" for _ in range(60)]) for _ in range(50)]
    keys = [".".join(draw.choices("ab", k=120)) for _ in range(50)]
    bound_keys, sent = (patterns, keys) if exchange_type == "topic" else (keys, patterns)
    driver = MetadataDriver()
    driver.exchange("x", exchange_type)
    driver.queue("q")
    for key in bound_keys:
        driver.bind("x", "q", key)
    with counted() as work:
        assert driver.route_all("x", *sent[:key_count]) == ["q"]
    assert work.lines < 20 * 50 * 120
