"""x-consistent-hash: one queue for each message, by weights (RabbitMQ's plugin of this name)."""

import math
import random
import struct
from collections import Counter
from hashlib import blake2b
from typing import Any

import pytest

from node.broker.exchanges import consistent_hash
from node.broker.metadata import changes as commands
from tests.broker.exchanges.driver import LoneExchange
from tests.broker.metadata.checkpoints import as_rows, restored
from tests.broker.metadata.driver import SESSION, MetadataDriver, exchange
from tests.sweeps import sweep

KEYS = [f"key-{number}" for number in range(4000)]


def _targets(hashed: LoneExchange) -> dict[str, str]:
    """The queue of each key."""
    return {key: queue for key in KEYS for queue in hashed.match(key)}


def test_messages_are_spread_by_weight() -> None:
    """Each queue gets its share, within four standard deviations."""
    weights = [1, 2, 5]
    counts = Counter(_targets(LoneExchange("x-consistent-hash", *map(str, weights))).values())
    for number, weight in enumerate(weights):
        share = weight / sum(weights)
        spread = 4 * (len(KEYS) * share * (1 - share)) ** 0.5
        assert abs(counts[f"q{number}"] - len(KEYS) * share) < spread


def test_only_the_share_moves_of_a_binding_that_comes_or_goes() -> None:
    """No key moves between two queues that stay."""
    hashed = LoneExchange("x-consistent-hash", *"111111111")
    before = _targets(hashed)
    hashed.bind("1")
    after = _targets(hashed)
    moved = [key for key in KEYS if before[key] != after[key]]
    assert {after[key] for key in moved} == {"q9"}
    assert 0.05 < len(moved) / len(KEYS) < 0.15
    hashed.unbind_last()
    assert _targets(hashed) == before


def test_keys_keep_their_queues_through_second_bindings_deletions_and_a_restart() -> None:
    driver = MetadataDriver()
    driver.exchange("x", "x-consistent-hash")
    for name, weight in (("a", "1"), ("b", "34"), ("c", "30")):
        driver.queue(name)
        driver.bind("x", name, weight)

    def routes() -> list[list[str] | None]:
        return [driver.route("x", key) for key in KEYS[:300]]

    before = routes()
    for weight, arguments in (("10", {}), ("1", {"other": "arguments"})):
        driver.bind("x", "a", weight, arguments)
        assert routes() != before
        driver.unbind("x", "a", weight, arguments)
        assert routes() == before
    passing = driver.queue("passing")
    driver.bind("x", "passing", "100")
    assert ["passing"] in routes()
    driver.one(commands.delete_queue(1, passing.uid))
    assert routes() == before
    driver.machine = restored(as_rows(driver.machine))
    assert routes() == before


def _queue_in_release_1_2(key: str, weights: list[int]) -> str:
    """The rule as it was released, for the bindings of a `LoneExchange`."""
    seed = int.from_bytes(blake2b(key.encode(), digest_size=8).digest(), "big")

    def rank(number: int) -> tuple[float, int]:
        mixed = (seed ^ (100 + number) * 0x9E3779B97F4A7C15) % 2**64
        mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9 % 2**64
        mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB % 2**64
        mixed ^= mixed >> 31
        return -weights[number] / math.log((mixed + 1) / (2**64 + 1)), number

    return f"q{max(range(len(weights)), key=rank)}"


@pytest.mark.parametrize("is_compiled", [consistent_hash.COMPILED, False], ids=["installed", "plain"])
@pytest.mark.parametrize("seed", sweep(range(24), sample=range(6)))
def test_each_key_has_the_queue_that_it_had_in_release_1_2(
    seed: int, *, is_compiled: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With equal, similar and vastly different weights, while bindings come and go."""
    monkeypatch.setattr(consistent_hash, "COMPILED", is_compiled)
    draw, hashed = random.Random(seed), LoneExchange("x-consistent-hash")
    lightest, heaviest = [(1, 1), (1, 3), (1, 1000), (2**53, 2**53 + 9), (1, 10**254), (7, 7)][seed % 6]
    weights: list[int] = []
    for count in (1, 2, 30, 29, 300, 7):
        while len(weights) < count:
            weights.append(draw.randint(lightest, max(lightest, heaviest >> draw.choice((0, 0, 1, 60)))))
            hashed.bind(str(weights[-1]))
        while len(weights) > count:
            weights.pop()
            hashed.unbind_last()
        for key in [f"é{draw.random()}" for _ in range(60)]:
            assert hashed.match(key) == [_queue_in_release_1_2(key, weights)]


def _unmixed(mixed: int) -> int:
    """The number that the rule mixes into this one."""
    for shift, factor in ((31, 0x94D049BB133111EB), (27, 0xBF58476D1CE4E5B9), (30, 1)):
        mixed = (mixed ^ mixed >> shift ^ mixed >> 2 * shift) * pow(factor, -1, 2**64) % 2**64
    return mixed


@pytest.mark.parametrize(
    ("entries", "winner"),
    [
        ([(2**63, 1), (2**63 + 2**40, 1), (5, 1)], 1),
        ([(2**63, 1), (2**63 + 1, 1), (5, 1)], -1),
        ([(2**63 + 1, 1), (5, 1), (2**63, 1)], -1),
        ([(2**63, 1), (2**62, 2)], -1),  # log(1/4) is twice log(1/2)
        ([(2**64 - 1, 1), (2**64 - 900, 50)], -1),
        ([(0, 1)], 0),
        ([], -1),
    ],
)
def test_compiled_loop_leaves_close_scores_to_the_rule(entries: list[tuple[int, int]], winner: int) -> None:
    """Rounding decides among them, and only the rule rounds as the release did."""
    compiled = pytest.importorskip("node.broker.exchanges._rendezvous")
    table = bytearray().join([struct.pack("=Qd", _unmixed(mixed), weight) for mixed, weight in entries])
    assert compiled.find_clear_winner(0, table) == winner


def test_a_header_or_a_property_is_hashed_instead_of_the_key() -> None:
    """hash-header and hash-property; messages without it go one way."""
    by_header = LoneExchange("x-consistent-hash", *"11111", arguments={"hash-header": "user"})
    by_property = LoneExchange("x-consistent-hash", *"11111", arguments={"hash-property": "message_id"})
    assert by_header.matcher.uses_message
    assert by_property.matcher.uses_message

    def names(hashed: LoneExchange, **properties: Any) -> set[str]:
        return {queue for key in KEYS[:50] for queue in hashed.match(key, **properties)}

    assert len(names(by_header, headers={"user": "ann"})) == 1
    assert len(names(by_property, message_id="m1")) == 1
    assert len(names(by_header)) == len(names(by_property)) == 1
    users = {frozenset(names(by_header, headers={"user": str(number)})) for number in range(50)}
    assert len(users) == 5


def test_message_goes_nowhere_without_bindings() -> None:
    """As with any exchange."""
    assert LoneExchange("x-consistent-hash").match("k") == []


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("0", "The binding key must be greater than 0"),
        ("-3", "The binding key must be greater than 0"),
        ("a", "The binding key must be an integer: a"),
    ],
)
def test_binding_key_is_a_weight(key: str, text: str) -> None:
    """406 with the plugin's text."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("x", "x-consistent-hash")
    command = commands.bind_queue(1, "/", "q", "x", key, {}, SESSION)
    assert driver.error(command) == f"406 {text}"


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"hash-property": "app_id"}, "406 Unsupported property: app_id"),
        (
            {"hash-property": "timestamp", "hash-header": "h"},
            "406 hash-header and hash-property are mutually exclusive",
        ),
    ],
)
def test_exchange_is_refused_for_invalid_hash_arguments(arguments: dict[str, Any], text: str) -> None:
    """An unknown property, or both a header and a property."""
    assert MetadataDriver().error(exchange("x", "x-consistent-hash", arguments=arguments)) == text
