"""Routing keys that match the same bindings share a cached plan, and the compiled loop does what its reference does."""

import random
import sys
from collections.abc import Callable
from types import FrameType, ModuleType
from typing import Any

import pytest

from node.broker.exchanges.routable import DecodedMessage
from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.metadata import changes
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.publishing import publish, sorter, sorter_reference, uncached
from tests.session.access.brokers import ENDS_S, TOKEN, identity, refusal
from tests.session.client import Client, content
from tests.session.loopback import Loopback
from tests.session.ready import publisher
from tests.sweeps import sweep

SORTERS = (sorter_reference, sorter)
QUEUES = ("q0", "q1", "q2", "q3")
EXCHANGES = {"t": "topic", "u": "topic", "d": "direct", "f": "fanout", "r": "x-rtopic", "h": "x-modulus-hash"}
EXCHANGES["c"] = "x-consistent-hash"
ALTERNATES = {"u": "d", "d": "f"}
WORDS = ("a", "b", "é", "", "*", "#")


def _key(draw: random.Random, words_max: int) -> str:
    return ".".join(draw.choices(WORDS, k=draw.randint(0, words_max)))


def _args(exchange: bytes, key: bytes) -> bytes:
    return bytes((len(exchange), *exchange, len(key), *key, 0))


def _change_bindings(client: Client, draw: random.Random, bound: list[tuple[str, str, str]]) -> None:
    if bound and draw.random() < 0.3:
        source, target, key = bound.pop(draw.randrange(len(bound)))
        if target in QUEUES:
            client.call(m.QueueUnbind(queue=target, exchange=source, routing_key=key), m.QueueUnbindOk)
        else:
            unbind = m.ExchangeUnbind(destination=target, source=source, routing_key=key)
            client.call(unbind, m.ExchangeUnbindOk)
        return
    source, key = draw.choice("tttuudfrhc"), _key(draw, 2)
    if source == "c":
        key = draw.choice("123")
    target = draw.choice(QUEUES if draw.random() < 0.85 else "tudfudfrhc")
    bound.append((source, target, key))
    if target in QUEUES:
        client.call(m.QueueBind(queue=target, exchange=source, routing_key=key), m.QueueBindOk)
    else:
        client.call(m.ExchangeBind(destination=target, source=source, routing_key=key), m.ExchangeBindOk)


def _play(seed: int) -> list[object]:
    """Bursts between changes of bindings. Checks each queue against routes that nothing caches; returns all effects."""
    draw, broker = random.Random(seed), Loopback()
    client = publisher(broker, queues=QUEUES)
    for name, kind in EXCHANGES.items():
        arguments: dict[str, Any] = {"alternate-exchange": ALTERNATES[name]} if name in ALTERNATES else {}
        client.call(m.ExchangeDeclare(exchange=name, type=kind, arguments=arguments), m.ExchangeDeclareOk)
    reader = broker.connect().login().open()
    for queue in QUEUES:
        reader.call(m.BasicConsume(queue=queue, consumer_tag=queue, no_ack=True), m.BasicConsumeOk)
    message = DecodedMessage(BasicProperties(), bytes)
    bound: list[tuple[str, str, str]] = []
    answers: list[object] = []
    for _ in range(8):
        for _ in range(draw.randint(0, 6)):
            _change_bindings(client, draw, bound)
        expected: dict[str, list[bytes]] = {queue: [] for queue in QUEUES}
        frames, unroutable = [], []
        for number in range(60):
            exchange = draw.choice(("", *"ttttuudfrhc"))
            key = _key(draw, 3) if exchange else draw.choice(QUEUES)
            body = b"%d" % number + bytes(draw.choice((0, 200, 2000)))
            properties = BasicProperties(user_id="guest" if draw.random() < 0.1 else None)
            frame = content(1, key, body, exchange=exchange, mandatory=number % 4 > 0, properties=properties)
            count = draw.choice((1, 1, 3))
            frames.append(frame * count)
            route = broker.metadata.topology.route_all("/", exchange, (key,), message) or ()
            for bodies in [expected[record.name] for record in route] or [unroutable if number % 4 else []]:
                bodies += [body] * count
        client.write(b"".join(frames))
        delivered, answered = reader.take(), client.take()
        for queue in QUEUES:
            assert [each.body for each in delivered if each.method.consumer_tag == queue] == expected[queue]
        assert [each.body for each in answered if isinstance(each.method, m.BasicReturn)] == unroutable
        answers += [each.method for each in answered]
    assert broker.frontend.pending_bytes == 0
    counters = broker.frontend.counters
    published = [traffic.publish for traffic in (*counters.exchanges.values(), *counters.queues.values())]
    assert counters.vhost("/").confirm == counters.vhost("/").publish == sum(counters.sizes.counts)
    return [broker.commands, answers, published, counters.sizes.counts, counters.sizes.total]


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_queues_get_what_uncached_routes_give_them_with_either_sorter(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    effects = []
    for module in SORTERS:
        monkeypatch.setattr(publish, "sort_runs", module.sort_runs)
        monkeypatch.setattr(uncached, "key_class", module.key_class)
        effects.append(_play(seed))
    assert effects[0] == effects[1]


@pytest.mark.parametrize("seed", range(20))
def test_compiled_key_class_is_that_of_the_reference(seed: int) -> None:
    """Also for keys of any bytes, and for patterns that open more paths than it follows."""
    draw, trie = random.Random(seed), TopicTrie[int]()
    for uid in range(draw.choice((0, 3, 30, 300))):
        pattern = _key(draw, 6)
        trie.add(pattern, uid).signature = pattern
    indexes: Any = {b"e": (trie, {"a": "marked"}, trie, str.isascii), b"": None, b"f": ()}
    for _ in range(200):
        key = _key(draw, 8).encode()
        at = draw.randint(0, len(key))
        key = key[:at] + draw.choice((b"", b"", b"$", b"\0", draw.randbytes(2))) + key[at:]
        args = _args(draw.choice((b"e", b"e", b"e", b"", b"f", b"\xff" * 255)), key)
        assert sorter.key_class(args, indexes) == sorter_reference.key_class(args, indexes)


@pytest.mark.parametrize("module", SORTERS)
@pytest.mark.parametrize(
    "hashes", range(sorter_reference.TRIE_PATHS_MAX - 2, sorter_reference.TRIE_PATHS_MAX + 2)
)
def test_key_that_follows_too_many_paths_has_no_class(module: ModuleType, hashes: int) -> None:
    trie = TopicTrie[None]()
    trie.add(".".join("#" * hashes), None).signature = "marked"
    found = module.key_class(_args(b"e", b".".join([b"a"] * 128)), {b"e": (trie,)})
    assert found == ((b"e", "marked", None) if hashes < sorter_reference.TRIE_PATHS_MAX else None)


def _bound(broker: Loopback, exchange: str, keys: list[str], *, user: str = "guest") -> Client:
    client = publisher(broker, user=user)
    for key in keys:
        client.call(m.QueueBind(queue="q", exchange=exchange, routing_key=key), m.QueueBindOk)
    return client


def _calls(action: Callable[[], object]) -> int:
    """Of the node's Python functions."""
    files: list[str] = []

    def record(frame: FrameType, event: str, _arg: object) -> None:
        if event == "call":
            files.append(frame.f_globals["__name__"])

    before = sys.getprofile()
    sys.setprofile(record)
    try:
        action()
    finally:
        sys.setprofile(before)
    return sum(name.startswith("node.") for name in files)


@pytest.mark.skipif(not sorter.COMPILED, reason="the reference calls functions for each run")
@pytest.mark.parametrize(
    ("exchange", "binding"),
    [("amq.topic", "k.*"), ("amq.topic", "k.{}.#"), ("amq.direct", "k.{}"), ("amq.fanout", "")],
)
def test_burst_of_new_keys_takes_as_many_calls_as_one_message(exchange: str, binding: str) -> None:
    broker = Loopback()
    client = _bound(broker, exchange, [binding.format(number) for number in range(52)])
    frames = [content(1, f"k.{number}", b"x", exchange=exchange) for number in range(52)]
    client.write(frames[0])
    again, one, burst = (
        _calls(lambda data=data: broker.frontend.receive(client.conn, data))  # type: ignore[misc]  # a default
        for data in (frames[0], frames[1], b"".join(frames[2:]))
    )
    assert again == one == burst


@pytest.mark.skipif(not sorter.COMPILED, reason="the reference calls functions for each run")
@pytest.mark.parametrize("kind", ["x-consistent-hash", "x-modulus-hash"])
def test_hash_costs_a_new_key_few_calls_and_a_known_key_none(kind: str) -> None:
    """However many bindings there are."""
    broker = Loopback()
    publisher(broker).call(m.ExchangeDeclare(exchange="x", type=kind), m.ExchangeDeclareOk)
    client = _bound(broker, "x", [str(weight) for weight in range(1, 101)])
    frames = [content(1, f"k.{number}", b"x", exchange="x") for number in range(51)]
    client.write(frames[0])
    one, new, known = (
        _calls(lambda data=data: broker.frontend.receive(client.conn, data))  # type: ignore[misc]  # a default
        for data in (frames[0], b"".join(frames[1:]), b"".join(frames[1:]))
    )
    assert known == one < new <= one + 3 * 50


@pytest.mark.parametrize(
    ("pattern", "allowed", "refused"), [("^a", "a.1", "b.1"), ("^.*$", "a", "a\nb"), (".*", "$a", "$SYS.x")]
)
@pytest.mark.parametrize("user_id", [None, "guest"])
def test_key_is_refused_though_an_allowed_one_went_the_same_way(
    pattern: str, allowed: str, refused: str, user_id: str | None
) -> None:
    broker = Loopback()
    client = _bound(broker, "amq.topic", ["#"])
    broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", pattern, ".*"))
    broker.run()
    for key in ("a", allowed):
        client.publish(key, b"", exchange="amq.topic")
        assert [type(method) for method in client.take_methods()] == [m.BasicAck]
    client.publish(refused, b"", exchange="amq.topic", properties=BasicProperties(user_id=user_id))
    assert [method.reply_code for method in client.take_methods()] == [403]


def test_key_that_was_allowed_is_refused_once_the_permission_has_changed() -> None:
    broker = Loopback()
    client = _bound(broker, "amq.topic", ["#"])
    for pattern in ("^[ab]", "^a"):
        broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", pattern, ".*"))
        broker.run()
        for key in "ab":
            client.publish(key, b"", exchange="amq.topic")
    assert [type(method) for method in client.take_methods()] == [*[m.BasicAck] * 3, m.ChannelClose]


def test_refused_key_among_unroutable_ones_closes_the_channel() -> None:
    broker = Loopback()
    client = _bound(broker, "amq.topic", [])
    broker.submit_elsewhere(0, changes.set_topic_permission(0, "guest", "/", "amq.topic", "^a", ".*"))
    broker.run()
    client.write(b"".join(content(1, key, b"", exchange="amq.topic") for key in ("a1", "a2", "b", "a3")))
    confirm, close = client.take_methods()
    assert (confirm, close.reply_code, broker.frontend.pending_bytes) == (
        m.BasicAck(3, multiple=True),
        403,
        0,
    )


def test_keys_with_many_bindings_each_go_their_own_way() -> None:
    """More than a signature names."""
    broker = Loopback()
    queues = tuple(f"q{number}" for number in range(11))
    client = publisher(broker, queues=queues)
    for exchange in ("amq.topic", "amq.direct"):
        for key, bound in (("a", queues[:10]), ("b", queues[1:])):
            for queue in bound:
                client.call(m.QueueBind(queue=queue, exchange=exchange, routing_key=key), m.QueueBindOk)
        client.write(b"".join(content(1, key, b"", exchange=exchange) for key in "aab"))
        client.take()
    counts = [client.call(m.QueueDeclare(queue=queue, passive=True), m.QueueDeclareOk) for queue in queues]
    assert [each.message_count for each in counts] == [4, *[6] * 9, 2]


@pytest.mark.parametrize(
    ("scope", "ends_s", "is_refused"), [("a.*", ENDS_S, True), ("*", ENDS_S, False), ("*", 30, True)]
)
def test_token_decides_each_key_until_it_expires(scope: str, ends_s: int, *, is_refused: bool) -> None:
    broker = Loopback(takes_tokens=True)
    _bound(broker, "amq.topic", ["#"])
    broker.tokens[TOKEN] = identity(f"write:*/amq.topic/{scope}", ends_s=ends_s)
    client = broker.connect().login(user=TOKEN).open()
    client.write(b"".join(content(1, key, b"", exchange="amq.topic") for key in ("a.1", "a.2")))
    assert not refusal(client)
    broker.pass_time(30_000)
    client.publish("b.1", b"", exchange="amq.topic")
    assert bool(refusal(client)) == is_refused
