"""Scenarios with users, vhosts, streams and subscriptions, under names that no round had before."""

import contextlib
import hashlib
import socket
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from functools import partial

from integration.soak.churn import KEPT_ROUNDS, SMALL_BODY, Scenario
from integration.soak.client import Client, Refused, connect, receive
from integration.soak.tally import CREATED
from node.protocols.amqp091.wire import methods
from node.protocols.amqp10.wire import performatives
from tests.protocols.amqp10 import client as amqp10
from tests.protocols.stomp import frames as stomp
from tests.protocols.stream import frames

LOG = "soak.names"
LOG_BYTES_MAX = 64 << 10
NAMES = 5
"""Of publishers, and of readers, in a round."""
NAMES_KEPT_S = 60
"""A stream keeps names until an operator drops them."""
ROUNDS_PER_VHOST = 4
STREAM_OK, STREAM_EXISTS = 1, 5


def scenarios(
    operator: Operator, *, amqp: list[str], stomp: list[str], stream: list[str]
) -> list[tuple[Scenario, list[str]]]:
    """Each with the addresses of its protocol."""
    return [
        (operator.tenant, amqp),
        (operator.housekeeping, amqp),
        (stream_names, stream),
        (jms_subscriptions, amqp),
        (stomp_subscriber, stomp),
    ]


class Operator:
    """The scenarios that need the HTTP API. `api` takes a method, a path and a body."""

    def __init__(
        self, api: Callable[[str, str, object], object], clock: Callable[[], float] = time.time
    ) -> None:
        self._api, self._clock = api, clock

    def tenant(self, host: str, number: int) -> None:
        """A user with permissions, a limit and an exchange is deleted while it is connected. Some have a vhost."""
        name = f"tenant-{number}"
        vhost, path = ("/", "%2F") if number % ROUNDS_PER_VHOST else (name, name)
        if vhost == name:
            self._api("PUT", f"vhosts/{name}", {})
            self._api("PUT", f"policies/{name}/{name}", {"pattern": name, "definition": {"max-length": 9}})
            CREATED.add(vhosts=1)
        self._api("PUT", f"users/{name}", {"password_hash": _quick_hash(name), "tags": ""})
        self._api("PUT", f"permissions/{path}/{name}", dict.fromkeys(("configure", "write", "read"), name))
        self._api("PUT", f"user-limits/{name}/max-publish-rate", {"value": 1000})
        client = Client(host, name, vhost)
        client.call(methods.ExchangeDeclare(exchange=name, auto_delete=True), methods.ExchangeDeclareOk)
        client.call(methods.QueueDeclare(queue=name, exclusive=True), methods.QueueDeclareOk)
        client.call(methods.QueueBind(queue=name, exchange=name, routing_key=name), methods.QueueBindOk)
        client.call(methods.BasicConsume(queue=name), methods.BasicConsumeOk)
        client.publish(name, SMALL_BODY, exchange=name)
        client.take(1)
        self._api("DELETE", f"users/{name}", None)
        if vhost == name:
            self._api("DELETE", f"vhosts/{name}", None)
        client.leave()
        CREATED.add(users=1, queues=1)

    def housekeeping(self, host: str, number: int) -> None:
        """Now and then, read what a dashboard shows, and drop the old names of streams."""
        if number % KEPT_ROUNDS:
            return
        for path in ("overview", "queues", "connections"):
            self._api("GET", path, None)
        before_ms = int(1000 * (self._clock() - NAMES_KEPT_S))
        for path in ("publisher-names", "stored-offsets"):
            self._api("DELETE", f"{path}?before_ms={before_ms}", None)


def _quick_hash(password: str) -> str:
    """In RabbitMQ's format. Warren's own would take most of the run's processor time."""
    salt = b"soak"
    return b64encode(salt + hashlib.sha256(salt + password.encode()).digest()).decode()


def stream_names(host: str, number: int) -> None:
    """Named publishers and readers, on a stream that stays and on one that is deleted."""
    own, message = f"soak.stream.{number}", frames.data_message(SMALL_BODY)
    uses = [(each, f"name-{number}-{each}", LOG if each else own) for each in range(NAMES)]
    with connect(host) as connection:
        call = partial(_call_stream, connection, frames.Decoder())
        call(frames.OPEN, frames.login_frames())
        call(
            frames.CREATE,
            frames.create(1, own),
            frames.create(1, LOG, {"max-length-bytes": str(LOG_BYTES_MAX)}),
        )
        call(frames.DECLARE_PUBLISHER, *[frames.declare_publisher(1, at, to, name) for at, name, to in uses])
        call(frames.PUBLISH_CONFIRM, *[frames.publish(at, [(1, message)]) for at, _, _ in uses])
        connection.sendall(b"".join(frames.store_offset(name, to, 0) for _, name, to in uses))
        group = {"single-active-consumer": "true", "name": f"group-{number}"}
        call(frames.SUBSCRIBE, frames.subscribe(1, 0, LOG, frames.NEXT, properties=group))
        call(frames.DELETE, frames.delete(1, own))
    CREATED.add(streams=1, names_in_streams=2 * NAMES)


def _call_stream(connection: socket.socket, decoder: frames.Decoder, key: int, *requests: bytes) -> None:
    """Wait for one frame of this key for each request."""
    connection.sendall(b"".join(requests))
    awaited = len(requests)
    while awaited > 0:
        for frame in decoder.feed(receive(connection)):
            if frame.key == key and frame.code not in (None, STREAM_OK, STREAM_EXISTS):
                raise Refused(f"command {key} has the code {frame.code}")
            awaited -= frame.key == key


def jms_subscriptions(host: str, number: int) -> None:
    """A durable and a shared subscription get a message. The next connection unsubscribes, as Qpid JMS does."""
    topic = f"jms.{number}"
    sources = {
        "durable": performatives.Source(topic, 2, "never", distribution_mode="copy", capabilities=("topic",)),
        "shared|volatile1": performatives.Source(topic, capabilities=("topic", "shared")),
    }
    with _jms_session(host, topic) as (session, wait):
        links = [session.receiver(source, 1, name=name) for name, source in sources.items()]
        sender = session.sender(f"/topic/{topic}")
        wait(lambda: sender.credit and all(each.attached for each in links))
        sender.send(amqp10.data_message(SMALL_BODY))
        wait(lambda: all(each.deliveries for each in links))
        links[0].detach(closed=False)
        wait(lambda: links[0].detached)
    with _jms_session(host, topic) as (session, wait):
        link = session.receiver(sources["durable"], name="durable")
        wait(lambda: link.attached)
        link.detach()
        wait(lambda: link.detached)
    CREATED.add(jms_subscriptions=len(sources))


@contextlib.contextmanager
def _jms_session(
    host: str, client_id: str
) -> Iterator[tuple[amqp10.Session, Callable[[Callable[[], object]], None]]]:
    """A session, and a function that exchanges frames until a condition holds."""
    client = amqp10.Client()
    client.connect(container_id=client_id)

    def wait(is_reached: Callable[[], object]) -> None:
        while not is_reached():
            connection.sendall(client.data_to_send())
            for _, body, _ in client.receive_data(receive(connection)):
                if error := getattr(body, "error", None):
                    raise Refused(error.condition)

    with connect(host) as connection:
        yield client.begin(), wait


def stomp_subscriber(host: str, number: int) -> None:
    """A browser that gets a message of its own topic, and vanishes."""
    topic, decoder = {"destination": f"/topic/page.{number}"}, stomp.Decoder("1.2")
    steps = (
        ("STOMP", {"accept-version": "1.2", "login": "guest", "passcode": "guest"}, "CONNECTED"),
        ("SUBSCRIBE", {**topic, "id": f"page-{number}", "ack": "client", "receipt": "r"}, "RECEIPT"),
        ("SEND", topic, "MESSAGE"),
    )
    with connect(host) as connection:
        for command, headers, expected in steps:
            connection.sendall(stomp.encode(command, headers, b"", "1.2"))
            while not (answers := list(decoder.feed(receive(connection)))):
                pass
            if answers[0][0] != expected:
                raise Refused(f"{command} is answered by {answers[0][0]}")
    CREATED.add(queues=1)
