"""A survey meets all state, in bounded steps, and its samples are true to the whole."""

import weakref
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from typing import Any

import pytest

from node.broker.queues.mqtt.retained import RetainedMessage, RetainedStore
from node.broker.queues.part import ShardPart
from node.control import memory_survey
from node.control.memory_survey import CONNECTIONS_SAMPLE, SAMPLE_MAX, Survey
from node.protocols.amqp091.wire import methods as m
from node.protocols.stomp.session.destinations import resolve
from node.session.publishing.route_cache import PlanCache
from node.sizes import HOLDER_BY_MODULE, Holder
from tests.counting import counted
from tests.links.pair import Broker, Network
from tests.node.parts import context_of
from tests.sim.checks.history import Violation
from tests.sim.checks.memory import Scale, check_memory


@pytest.fixture
def broker() -> Broker:
    return Network().broker("a")


def survey_of(broker: Broker) -> Survey:
    return Survey(broker.core, broker.core.frontend.sessions())


def _longest_step_lines(steps: Iterator[None]) -> int:
    longest, is_done = 0, None
    while not is_done:
        with counted() as work:
            is_done = next(steps, True)
        longest = max(longest, work.lines)
    return longest


def test_each_module_that_has_a_holder_exists() -> None:
    assert [name for name in HOLDER_BY_MODULE if find_spec(name) is None] == []


def test_part_that_does_not_count_its_memory_cannot_be_made() -> None:
    class Forgetful(ShardPart):
        pass

    with pytest.raises(TypeError, match="count_memory"):
        Forgetful(None)


def test_table_that_nobody_has_declared_is_counted(broker: Broker) -> None:
    before = survey_of(broker).finish().by_holder[Holder.OTHER]
    broker.core.new_table = table = {f"name {number}": bytes(100 + number % 77) for number in range(50_000)}
    grown = survey_of(broker).finish().by_holder[Holder.OTHER] - before
    assert grown == pytest.approx(Scale().weigh([table]), rel=0.1)


def test_weighing_finds_what_a_part_of_the_metadata_keeps_beside_its_rows(broker: Broker) -> None:
    check_memory(broker.core)
    broker.core.metadata.policies.new_table = [bytes(1_000) for _ in range(20)]
    with pytest.raises(Violation, match="the metadata"):
        check_memory(broker.core)


def test_what_a_counted_item_leaves_for_later_is_counted() -> None:
    survey = Survey(None)
    survey.sizes.count_each(
        [[1, 2], [4]],
        lambda inner, sizes: sizes.count_each(inner, lambda size, _: sizes.add(Holder.ROUTES, size)),
    )
    assert survey.finish().by_holder[Holder.ROUTES] == 7


def test_bindings_that_cached_routes_refer_to_are_counted_once(broker: Broker) -> None:
    client, keys = broker.queue("q"), [f"a.{number}" for number in range(40)]
    for key in keys:
        client.call(m.QueueBind(queue="q", exchange="amq.topic", routing_key=key), m.QueueBindOk)
    before = survey_of(broker).finish().by_holder
    for key in 2 * keys:
        client.publish(key, b"m", exchange="amq.topic")
    grown = survey_of(broker).finish().by_holder - before
    assert grown[Holder.ROUTES]
    assert grown[Holder.DEFINITIONS] + grown[Holder.BINDINGS] < 1 << 10


def _tree(depth: int) -> list[Any]:
    return [_tree(depth - 1) for _ in range(6)] if depth else []


@pytest.mark.parametrize("make", [lambda: _tree(6), lambda: [[each] for each in range(100 * SAMPLE_MAX)]])
def test_large_state_is_sampled(make: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory_survey, "OBJECTS_PER_SAMPLE_HALVING", 256)
    state, scale = make(), Scale()
    with counted() as work:
        counted_bytes = Survey(state).finish().by_holder.total()
    assert counted_bytes == pytest.approx(scale.weigh([state]), rel=0.2)
    assert work.lines < 3 * len(scale.seen)  # to weigh one takes some twenty


def test_longest_step_does_not_grow_with_the_queues(broker: Broker) -> None:
    client, longest = broker.client(), []
    for count in (150, 600):
        for number in range(broker.core.metadata.topology.queue_count, count):
            client.call(m.QueueDeclare(queue=f"q{number}", durable=True), m.QueueDeclareOk)
        assert broker.core.metadata.topology.queue_count == count
        longest.append(_longest_step_lines(survey_of(broker).steps()))
    assert longest[1] < 2 * longest[0]


def test_sample_of_a_table_is_spread_over_steps() -> None:
    table = {f"name {number}": f"value {number}" for number in range(SAMPLE_MAX)}
    assert _longest_step_lines(Survey(table).steps()) < SAMPLE_MAX


def test_grouping_of_connections_does_not_grow_with_their_channels_and_consumers(broker: Broker) -> None:
    client = broker.queue("q")
    [session] = broker.core.frontend.sessions()
    before = _longest_step_lines(memory_survey._group_for_sampling([session]))
    for channel in range(2, 22):
        client.send(channel, m.ChannelOpen())
    for _ in range(200):
        client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    assert _longest_step_lines(memory_survey._group_for_sampling([session])) <= before
    assert memory_survey._size_class(session) == (21 + 200).bit_length()


def test_sample_of_connections_has_the_one_with_many_channels(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    clients = [broker.client() for _ in range(4 * CONNECTIONS_SAMPLE)]
    for channel in range(2, 300):
        clients[7].send(channel, m.ChannelOpen())
    sampled = survey_of(broker).finish().by_holder[Holder.CONNECTIONS]
    monkeypatch.setattr(memory_survey, "CONNECTIONS_SAMPLE", len(clients))
    assert sampled == pytest.approx(survey_of(broker).finish().by_holder[Holder.CONNECTIONS], rel=0.1)


def test_survey_leaves_no_cache_entries_in_abstract_classes() -> None:
    """Each is a weak reference. With one for each pair of classes, they took megabytes that nothing explained."""
    kind = type("Unknown", (), {})
    before = weakref.getweakrefcount(kind)
    Survey(kind()).finish()
    assert weakref.getweakrefcount(kind) == before


def test_cache_that_sampled_connections_share_is_counted_once_and_not_as_theirs() -> None:
    def sizes() -> dict[Holder, int]:
        survey = Survey(None)
        survey.sizes.measure(Holder.CONNECTIONS, [[resolve] for _ in range(10 * SAMPLE_MAX)])
        return survey.finish().by_holder

    resolve.cache_clear()
    before = sizes()
    for number in range(1000):
        resolve(b"/topic/%d" % number)
    after = sizes()
    assert after[Holder.CONNECTIONS] == before[Holder.CONNECTIONS]
    assert 100_000 < after[Holder.OTHER] - before[Holder.OTHER] < 500_000


def test_retained_messages_and_cached_topics_are_not_counted_as_sessions(broker: Broker) -> None:
    retained, topics = RetainedStore(), context_of(broker.core).router.topics

    def sessions_bytes() -> int:
        return Survey([retained, topics]).finish().by_holder[Holder.SUBSCRIBERS]

    before_bytes = sessions_bytes()
    for number in range(100):
        retained.put(1, f"t/{number}", RetainedMessage(b"m", 0))
        topics.watch("/", f"t/{number}", PlanCache("/", None), number)
    assert sessions_bytes() == before_bytes
