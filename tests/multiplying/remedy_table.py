"""For each holder of memory: how clients fill it, and what an operator does who follows the alarm's advice."""

import asyncio
import itertools
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import Any, NamedTuple
from unittest import mock

from node.broker.metadata import changes
from node.broker.version import NEWEST
from node.control.audit_archiver import PAGE_FLUSH_AGE_MS
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.net.buffers import kernel
from node.net.listener import Listener
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin, Output
from node.session.monitoring.counters import SAMPLE_MS
from node.sizes import Holder
from tests.broker.queues.copying import copy_of
from tests.broker.queues.driver import Driver, enqueue_with
from tests.links.pair import Broker
from tests.management.api.client import FIRST_CLIENT, ApiDriver
from tests.multiplying import memory_table
from tests.multiplying.memory_scene import Peer, Scene
from tests.node.single_node import SHARD
from tests.protocols.stream import frames as stream
from tests.session.client import content

MESSAGES = 600
STREAM_MESSAGES = 3_000
"""Each takes a few bytes, and they must outweigh an empty stream."""
THINGS = 32
QUEUE = "queues/%2F/q"
FAIR = {"fair_by": "header:n"}


class _ManagedBroker(Broker):
    """The HTTP API has clients of its own."""

    def __init__(self, network: Scene, name: str) -> None:
        self.listener: Listener | None = None
        super().__init__(network, name)
        self._numbers = itertools.count(FIRST_CLIENT)
        self.listener = Listener(self.core.frontend, self.turn, self._let_in, 10)

    def _let_in(self, login: CheckLogin) -> None:
        self.core.frontend.login_result(login.conn, Identity(login.user))
        asyncio.get_running_loop().call_soon(self.turn)

    def carry_out(self, outputs: list[Output]) -> None:
        for output in outputs:
            if 0 < getattr(output, "conn", 0) < FIRST_CLIENT:
                self.listener.execute([output])
            else:
                super().carry_out([output])


class Site(Scene):
    """`trouble` lasts until the operator has waited for its end."""

    def __init__(self) -> None:
        super().__init__()
        self.api, self.trouble = ApiDriver(alone=self.here), ExitStack()
        self.sockets: list[socket.socket] = []
        self.here.queue("first", b"m")  # for what a node allocates only once
        self.wait(SAMPLE_MS / 1000)

    def socket_bytes(self) -> int:
        return sum(sum(kernel.held(each)) for each in self.sockets)

    def broker(self, name: str) -> Broker:
        self.brokers[name] = _ManagedBroker(self, name)
        return self.brokers[name]


Action = Callable[[Site], object]


class Remedy(NamedTuple):
    """`words`: the part of the holder's advice that `follow` carries out."""

    holder: Holder
    name: str
    fill: Action
    words: str
    follow: Action


def remedies() -> Iterator[Remedy]:
    yield from _of_messages()
    yield from _of_things()
    yield from _of_the_node()


def _of_messages() -> Iterator[Remedy]:
    purge = "purge messages", _request("DELETE", f"{QUEUE}/contents")
    remove = (
        "remove --state delayed --all",
        _request("POST", f"{QUEUE}/messages/delete", state="delayed", all=True),
    )
    retries = {"order_by": "header:n", "delayed_retry_type": "all", "delayed_retry_min": 3_600_000}
    delayed = partial(_publish, headers={"x-delay": 3_600_000})
    yield Remedy(Holder.MESSAGE_INDEX, "backlog", partial(_publish, **FAIR), *purge)
    yield Remedy(Holder.MESSAGE_INDEX, "returns", partial(_nack, **FAIR), *purge)
    yield Remedy(Holder.MESSAGE_INDEX, "unique jobs", partial(_publish, message_deduplication=True), *purge)
    truncate = _request("POST", f"{QUEUE}/truncate", before_offset=STREAM_MESSAGES)
    yield Remedy(Holder.MESSAGE_INDEX, "stream", _append, "truncate streams", truncate)
    yield Remedy(
        Holder.DELAYED_MESSAGES, "unique jobs", partial(delayed, message_deduplication=True), *remove
    )
    yield Remedy(Holder.DELAYED_MESSAGES, "retries in order", partial(_nack, **retries), *remove)
    yield Remedy(
        Holder.DEAD_LETTERS, "room", _dead_letters, "make room", _change("dead", "x-max-length", MESSAGES)
    )
    yield Remedy(
        Holder.DEAD_LETTERS,
        "drop",
        _dead_letters,
        "x-dead-letter-strategy to at-most-once",
        _change("q", "x-dead-letter-strategy", "at-most-once"),
    )
    yield Remedy(
        Holder.ACKED_MESSAGES,
        "history",
        partial(_ack, retain_acked="1h", **FAIR),
        "replay --drop",
        _request("DELETE", f"{QUEUE}/retained"),
    )
    yield Remedy(
        Holder.KEY_RATES,
        "empty queue",
        partial(_ack, key_delivery_rate="1/D", **FAIR),
        "raise x-key-delivery-rate",
        _change("q", "x-key-delivery-rate", "2/D"),
    )
    yield Remedy(
        Holder.EXCLUSIVE_MESSAGES, "backlog", _fill_exclusive_queue, "close these connections", _close
    )
    yield Remedy(Holder.UNACKED_MESSAGES, "fair queue", partial(_consume, **FAIR), "close", _close)
    yield Remedy(
        Holder.DEDUP_IDS,
        "ids",
        partial(_publish, id_header="x-dedup-id"),
        "forget-ids",
        _request("DELETE", "dedup-ids/%2F/q"),
    )


def _of_things() -> Iterator[Remedy]:
    for holder, thing, words, follow in (
        (Holder.QUEUES, "fair queue with rates", "delete unused queues", _delete_each("queues/%2F/queue-{}")),
        (Holder.STATISTICS, "queue", "delete unused queues", _delete_each("queues/%2F/queue-{}")),
        (
            Holder.BINDINGS,
            "topic binding of 100 words",
            "delete unused exchanges",
            _request("DELETE", "exchanges/%2F/x0"),
        ),
        (Holder.CONSUMERS, "consumer", "close their connections", _close),
        (Holder.CONNECTIONS, "connection with 4 KB of properties", "connections close", _close),
        (Holder.STORED_OFFSETS, "stored offset", "forget-offsets", partial(_forget, "stored-offsets")),
        (
            Holder.SUBSCRIBERS,
            "MQTT kept session that has left",
            "mqtt delete",
            _delete_each("mqtt/sessions/%2F/c{}"),
        ),
        (
            Holder.RETAINED_MESSAGES,
            "MQTT retained message of 100 levels",
            "mqtt delete",
            _delete_each("mqtt/retained/%2F/{}" + "%2Fw" * 99),
        ),
        (Holder.LINKS, "message that a link holds", "links pause", _pause_links),
    ):
        yield Remedy(holder, thing, partial(_create, thing), words, follow)
    yield Remedy(
        Holder.DEFINITIONS, "vhosts", _add_vhosts, "delete unused vhosts", _delete_each("vhosts/v{}")
    )
    yield Remedy(
        Holder.PUBLISHER_NAMES,
        "names",
        _name_publishers,
        "forget-publishers",
        partial(_forget, "publisher-names"),
    )
    yield Remedy(Holder.TRANSACTIONS, "publishes", _begin_transaction, "close their connections", _close)
    yield Remedy(Holder.OUTPUT, "unread", _stop_reading, "close the connections", _close)
    yield Remedy(Holder.SOCKETS, "blocked", _fill_socket, "close the connections", _close_sockets)


def _of_the_node() -> Iterator[Remedy]:
    yield Remedy(Holder.ROUTES, "keys", _route, "fewer routing keys", lambda _: None)
    yield Remedy(Holder.PUBLISHING, "stalled disk", _publish_to_stalled_disk, "wait", _wait)
    yield Remedy(Holder.LOG, "stalled disk", _publish_to_stalled_disk, "wait", _wait)
    yield Remedy(Holder.AUDIT, "records", _audit, "are stored", _wait)
    yield Remedy(Holder.COPIES, "move", _begin_copy, "wait", _wait)
    yield Remedy(
        Holder.TIMELINES, "traces", partial(_publish, headers={"x-trace": True}), "restart", _restart
    )
    yield Remedy(
        Holder.OTHER, "leak", lambda site: setattr(site.core, "leak", bytes(1 << 20)), "restart", _restart
    )


# What clients do


def _publish(
    site: Site,
    headers: dict[str, Any] | None = None,
    id_header: str = "x-deduplication-header",
    **arguments: Any,
) -> Any:
    client = site.here.queue("q", **arguments)
    for start in range(0, MESSAGES, 100):
        tables = [{"n": str(n), id_header: str(n), **(headers or {})} for n in range(start, start + 100)]
        client.write(
            b"".join([content(1, "q", b"m", properties=BasicProperties(headers=each)) for each in tables])
        )
    return client


def _consume(site: Site, **arguments: Any) -> Any:
    client = _publish(site, **arguments)
    client.send(1, m.BasicConsume(queue="q", consumer_tag="worker"))
    site.wait(0.25)
    assert site.here.counts("q")[1] == MESSAGES
    return client


def _ack(site: Site, **arguments: Any) -> None:
    _consume(site, **arguments).send(1, m.BasicAck(MESSAGES, multiple=True))


def _nack(site: Site, **arguments: Any) -> None:
    _consume(site, **arguments).send(
        1, m.BasicCancel("worker"), m.BasicNack(MESSAGES, multiple=True, requeue=True)
    )


def _dead_letters(site: Site) -> None:
    site.here.queue("dead", max_length=0, overflow="reject-publish")
    route = {
        "dead_letter_exchange": "",
        "dead_letter_routing_key": "dead",
        "dead_letter_strategy": "at-least-once",
    }
    _consume(site, **route, **FAIR).send(1, m.BasicNack(MESSAGES, multiple=True, requeue=False))


def _fill_exclusive_queue(site: Site) -> None:
    client = site.here.client()
    site.call(client, m.QueueDeclare(queue="mine", exclusive=True))
    for _ in range(THINGS):
        client.publish("mine", bytes(1_000))


def _append(site: Site) -> None:
    client = site.here.queue("q", queue_type="stream")
    for _ in range(STREAM_MESSAGES):
        client.publish("q", b"m")


def _create(thing: str, site: Site) -> None:
    row = next(row for row in memory_table.rows() if row.name == thing)
    create = row.prepare(site)
    for number in range(min(THINGS, row.count)):
        create(number)


def _add_vhosts(site: Site) -> None:
    for number in range(THINGS):
        site.core.submit(0, changes.add_vhost(0, f"v{number}"))


def _name_publishers(site: Site) -> None:
    peer = Peer(site, "stream")
    peer.send(stream.login_frames() + stream.create(5, "s"))
    for number in range(THINGS):
        peer.send(stream.declare_publisher(9, number, "s", f"{number:0255}"))
        peer.send(stream.publish(number, [(1, stream.data_message(b"m"))]))
    site.here.disconnect(peer.conn)


def _begin_transaction(site: Site) -> None:
    client = site.here.queue("q")
    site.call(client, m.TxSelect())
    for _ in range(100):
        client.publish("q", bytes(1_000))


def _stop_reading(site: Site) -> None:
    site.core.frontend.unread(site.here.client().conn, 1 << 20)


def _fill_socket(site: Site) -> None:
    """The clients of a site have no sockets."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        site.sockets += [socket.create_connection(listening.getsockname()), listening.accept()[0]]
    site.sockets[0].send(bytes(1 << 20), socket.MSG_DONTWAIT)


def _close_sockets(site: Site) -> None:
    for each in site.sockets:
        each.close()


def _route(site: Site) -> None:
    client = site.here.queue("q")
    site.call(client, m.ExchangeDeclare(0, "x", "x-consistent-hash"), m.QueueBind(0, "q", "x", "1"))
    client.write(b"".join([content(1, f"{number:0200}", b"m", exchange="x") for number in range(200)]))


def _publish_to_stalled_disk(site: Site) -> None:
    client = site.here.queue("q", b"m")
    site.call(client, m.ConfirmSelect())
    site.trouble.callback(lambda: site.core.persisted(site.here.disk.sync()))
    site.trouble.enter_context(mock.patch.object(site.here.disk, "sync", return_value=site.here.disk.sync()))
    for _ in range(100):
        client.publish("q", bytes(100_000))


def _audit(site: Site) -> None:
    for number in range(100):
        site.core.submit(0, changes.add_user(0, f"u{number}", b"", b""))
    site.trouble.callback(setattr, site.here, "now_ms", site.here.now_ms + PAGE_FLUSH_AGE_MS)


def _begin_copy(site: Site) -> None:
    source = Driver()
    source.queue()
    for _ in range(50):
        source.run(enqueue_with([7], 1, pack_record("", "q", BasicProperties(), b"")))
    *parts, last = copy_of(source, 7, 1)
    for command in parts:
        site.core.submit(SHARD, command)
    site.trouble.callback(site.core.submit, SHARD, last)


# What operators do


def _request(method: str, path: str, **body: Any) -> Action:
    def follow(site: Site) -> None:
        response = site.api(method, path, body or None)
        assert response.status < 300, response.body

    return follow


def _change(queue: str, argument: str, value: object) -> Action:
    return _request("PATCH", f"queues/%2F/{queue}", arguments={argument: value})


def _delete_each(path: str) -> Action:
    return lambda site: [_request("DELETE", path.format(number))(site) for number in range(THINGS)]


def _forget(names: str, site: Site) -> None:
    _request("DELETE", f"{names}?before_ms={site.here.now_ms}")(site)


def _close(site: Site) -> None:
    """The clients do not answer."""
    _request("DELETE", "connections/username/guest")(site)


def _pause_links(site: Site) -> None:
    for link in site.api("GET", "parameters/shovel").json:
        _request("PUT", f"links/%2F/shovel/{link['name']}/pause")(site)


def _wait(site: Site) -> None:
    site.trouble.close()


def _restart(site: Site) -> None:
    site.here.start(NEWEST)
    site.core = site.here.core
