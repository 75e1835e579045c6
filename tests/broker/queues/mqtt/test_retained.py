"""Retained messages: limits, expiry, and reading them page by page."""

import sys
from collections.abc import Iterator
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext, Row
from node.broker.effects import Overflowed, Reply
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt import lifecycle, pages, queries
from node.broker.queues.mqtt.commands import Retained
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.state import timer_heap
from node.broker.topics.radix import SORTED_RUN_LEVELS_MAX
from node.storage.lmdb.schema import ROW_KEY_BYTES_MAX
from tests.broker.queues.mqtt.shard import VHOST, Shard
from tests.counting import counted


def store(shard: Shard, *items: Retained, **options: int) -> Any:
    return shard.ask(
        mqtt.store_retained(1, VHOST, items, **{"count_max": 99, "bytes_max": 1 << 20} | options)
    )


def named(*topics: str) -> list[Retained]:
    """The machine does not look into a record, so each is its topic and a space."""
    return [Retained(topic, topic.encode() + b" ") for topic in topics]


def read(shard: Shard, *filters: str) -> list[list[tuple[int, str]]]:
    """All pages, each with (index of the filter, record)."""
    found, position = [], (0, "")
    while True:
        matches, following = pages.decode_retained_page(
            shard.ask(mqtt.read_retained(1, VHOST, filters, position))
        )
        assert all(count == len(records.split()) for _, count, records in matches)
        found.append([(index, word) for index, _, records in matches for word in records.decode().split()])
        if following is None:
            return found
        position = following


def test_message_is_replaced_and_deleted() -> None:
    shard = Shard()
    assert store(shard, *named("a", "b"), Retained("a", b"new")) is None
    assert shard.machine.state_of(MqttState).counts()[2:4] == (2, 7)
    store(shard, Retained("b", b""), Retained("never/there", b""))
    assert read(shard, "#") == [[(0, "new")]]
    store(shard, Retained("a", b""))
    assert (
        shard.machine.state_of(MqttState).counts()[2:4] == (0, 0)
        and shard.machine.state_of(MqttState).vhosts() == []
    )


def test_limits_refuse_only_what_grows_the_vhost() -> None:
    shard = Shard()
    assert store(shard, *named("a", "b", "c", "d", "a"), count_max=2) == Overflowed(((2, 3),))
    assert store(shard, Retained("a", b"aa "), Retained("b", b"bb "), bytes_max=7) == Overflowed(((1, 1),))
    assert read(shard, "+") == [[(0, "aa"), (0, "b")]]
    assert store(shard, *named("a"), Retained("b", b""), count_max=0, bytes_max=0) is None
    assert read(shard, "+") == [[(0, "a")]]


def test_expired_messages_are_not_read_while_they_wait_for_their_timers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(lifecycle, "FIRED_TIMERS_MAX", 1)
    shard = Shard()
    store(shard, *[Retained(topic, b"old ", shard.now_ms + 100) for topic in "abcd"], *named("d"))
    shard.now_ms += 100
    assert read(shard, "#") == [[(0, "d")]] and shard.machine.state_of(MqttState).counts().retained == 3
    shard.wait(0)
    assert shard.machine.state_of(MqttState).counts().retained == 1 and shard.machine.due_ts == 0


def test_timers_of_replaced_messages_do_not_pile_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timer_heap, "STALE_TIMERS_MAX", 5)
    shard = Shard()
    store(shard, *[Retained("a", b"a", shard.now_ms + ms) for ms in range(1, 20)])
    assert shard.machine.due_ts == shard.now_ms + 19


def test_timers_of_replaced_messages_with_long_topics_do_not_pile_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timer_heap, "STALE_KEY_BYTES_MAX", 5_000)
    shard = Shard()
    store(shard, *[Retained("a" * 1_000, b"a", shard.now_ms + ms) for ms in range(1, 20)])
    assert shard.machine.due_ts == shard.now_ms + 19


def test_will_is_stored_once_until_a_recovery() -> None:
    shard = Shard()
    store(shard, Retained("a", b"will"), source=3, number=4)
    store(shard, Retained("a", b"online"))
    assert store(shard, Retained("a", b"will"), source=3, number=4) is None
    assert read(shard, "a") == [[(0, "online")]]
    shard.submit(commands.drop_all_sources())
    store(shard, Retained("a", b"again"), source=3, number=1)
    assert read(shard, "a") == [[(0, "again")]]


@pytest.mark.parametrize("limit", ["PAGE_ITEMS_MAX", "PAGE_BYTES_MAX", "PAGE_STEPS_MAX"])
def test_pages_have_each_match_once(monkeypatch: pytest.MonkeyPatch, limit: str) -> None:
    monkeypatch.setattr(queries, limit, 1)
    shard = Shard()
    store(shard, *named("a/x", "a/y", "b/x", "b", "/x", "$s/x"))
    found = read(shard, "+/x", "none", "b/#", "$s/+")
    assert max(map(len, found)) == 1
    assert [page[0] for page in found if page] == [
        (0, "/x"),
        (0, "a/x"),
        (0, "b/x"),
        (2, "b"),
        (2, "b/x"),
        (3, "$s/x"),
    ]


@pytest.mark.parametrize("limit", ["ENTRY_BYTES_MAX", "ENTRY_STEPS_MAX"])
def test_reads_beyond_the_budget_of_an_entry_must_ask_again(
    monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    monkeypatch.setattr(queries, limit, 1)
    shard = Shard()
    store(shard, *named("a", "b"))
    for _ in range(2):
        effects = shard.submit(2 * mqtt.read_retained(1, VHOST, ["#"], (0, "a")))
        found = [pages.decode_retained_page(each.value) for _, each in effects if isinstance(each, Reply)]
        assert found == [([(0, 1, b"b ")], None), ([], (0, "a"))]


def test_page_for_a_gateway_refers_to_the_stored_record() -> None:
    shard = Shard()
    store(shard, *named("a"))
    shard.machine.relayed = {3}
    data = b"".join(mqtt.read_retained(1, VHOST, ["a"], (0, "")))
    effects: Any = shard.machine.apply(ApplyContext(99, shard.now_ms, 3), data, 0)
    page = effects[0].by_origin[3][0].value
    assert page.pieces[-1] is shard.machine.state_of(MqttState).retained.get(VHOST, "a").record  # type: ignore[union-attr]  # it is there
    assert pages.decode_retained_page(bytes(page)) == ([(0, 1, b"a ")], None)


def test_topics_are_listed_by_level() -> None:
    shard = Shard()
    store(shard, *named("/x", "a", "a/b/c", "a/d", "e"))

    def listed(prefix: str | None, after: str) -> list[pages.TopicInfo]:
        return pages.decode_topics(shard.ask(mqtt.list_topics(1, VHOST, prefix, after, 1)))

    assert listed(None, "") == [("", 1, 0, 0), ("a", 2, 2, 0)]
    assert listed(None, "a") == [("e", 0, 2, 0)]
    assert listed("", "") == [("x", 0, 3, 0)]
    assert listed("a", "") == [("b", 1, 0, 0)]


def test_longest_names_fit_into_the_store() -> None:
    shard, name = Shard(), "x" * 65_535
    store(shard, *named(name))
    shard.close(shard.open(name, will=b"will"))
    shard.submit(mqtt.await_will(1, VHOST, name))
    assert max(len(key) for key, _ in shard.machine.checkpoint(full=True)) < ROW_KEY_BYTES_MAX


def test_no_step_of_a_load_grows_with_the_retained_messages() -> None:
    def longest_step(count: int) -> int:
        shard = Shard()
        store(shard, *named(*map(str, range(count))), count_max=count)
        machine, lines = shard.machine.blank(), []
        steps = machine.restore_in_steps(shard.machine.checkpoint(full=True))
        has_ended = False
        while not has_ended:
            with counted() as work:
                has_ended = next(steps, True) is not None
            lines.append(work.lines)
        assert machine.state_of(MqttState).counts()[2] == count
        return max(lines)

    assert longest_step(1_000) < 1.2 * longest_step(250)


def test_a_load_keeps_no_row_of_a_retained_message_and_sorts_the_topics() -> None:
    shard, topics = Shard(), [f"a/{number}" for number in range(2 * SORTED_RUN_LEVELS_MAX + 1)]
    store(shard, *named(*topics), count_max=len(topics))
    rows, machine = shard.machine.checkpoint(full=True), shard.machine.blank()
    held_by_test, held_at_end = [sys.getrefcount(row) for row in rows], []

    def read() -> Iterator[Row]:
        yield from rows
        held_at_end.extend([sys.getrefcount(row) for row in rows])

    machine.restore(read())
    assert sum(held_at_end) - sum(held_by_test) < 10
    (loaded,) = machine.state_of(MqttState).retained.by_vhost.values()
    assert [topic for topic, _ in loaded.tree.items()] == sorted(topics)
    assert not machine.checkpoint(full=False)
