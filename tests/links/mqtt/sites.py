"""Two nodes with a bridge between them, their MQTT clients, and a broker that says what a test tells it to."""

import itertools
from functools import partial

from cluster.types import METADATA_GROUP
from node.links.interfaces import State, StopReason
from node.links.mqtt.bridge import Bridge
from node.links.mqtt.settings import parse_bridge
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.mqtt.wire.fields import Reader
from node.protocols.mqtt.wire.properties import ALLOWED_IN_SUBSCRIBE, SUBSCRIPTION_ID, read_properties
from tests.links.pair import Network
from tests.protocols.mqtt import client as wire


def topic(topic_filter="#", direction="both", qos=2, local=None, remote=None):
    prefixes = {"local-prefix": local, "remote-prefix": remote}
    return {"filter": topic_filter, "direction": direction, "qos": qos, **prefixes}


def numbers(count, size_bytes=0):
    return [(b"%d" % each).ljust(size_bytes) for each in range(count)]


class Device:
    """It gets all that others publish, at QoS 0 unless told otherwise, and acknowledges nothing.

    With its default `options`, Warren takes it for a bridge.
    """

    def __init__(self, broker, qos=0, options=wire.NO_LOCAL | wire.RETAIN_AS_PUBLISHED, **login):
        self._broker, self._decoder, self.messages = broker, wire.Decoder(), []
        self._conn = broker.accept(self, "mqtt")
        broker.receive(self._conn, wire.connect("", **login))
        broker.receive(self._conn, wire.subscribe(1, ("#", qos | options)))
        broker.wait(2)

    def feed(self, chunks):
        self.messages += [each for each in self._decoder.feed(b"".join(chunks)) if each.kind == "PUBLISH"]

    def publish(self, name, *payloads, qos=1, **options):
        packets = [
            wire.publish(name, each, qos=qos, packet_id=at, **options) for at, each in enumerate(payloads, 1)
        ]
        self._broker.receive(self._conn, b"".join(packets))
        if qos == 2:
            self._broker.receive(
                self._conn, b"".join(wire.ack("PUBREL", at + 1) for at in range(len(payloads)))
            )

    @property
    def payloads(self):
        return [each.payload for each in self.messages]

    @property
    def topics(self):
        return [each.topic for each in self.messages]


class Puppet:
    """A broker at mqtt://puppet. It answers CONNECT and SUBSCRIBE, and PINGREQ while `is_awake`."""

    is_down = False

    def __init__(self, network, **announced):
        network.brokers["puppet"] = self.core = self.frontend = self
        self.announced, self.connack, self.is_awake = announced, None, True
        self.connections, self.packets = 0, []
        self.filters, self.forbidden = {}, ()  # the former with their QoS and subscription identifier

    def accept(self, end, *_, **__):
        self.end, self.connections = end, self.connections + 1
        return self.connections

    def receive(self, _conn, data):
        while data:
            start = next(at for at in itertools.count(2) if data[at - 1] < 128)
            end = start + sum(byte % 128 << 7 * at for at, byte in enumerate(data[1:start]))
            kind = wire.KINDS[data[0] >> 4]
            if kind == "CONNECT":
                terms = wire.encode_properties(self.announced)
                self.say(
                    self.connack or wire.packet(0x20, bytes((self.connections > 1, 0, len(terms))) + terms)
                )
            elif kind in ("SUBSCRIBE", "UNSUBSCRIBE"):
                self._change_filter(Reader(data, start, end))
            elif kind == "PINGREQ":
                self.say(*[b"\xd0\0"] * self.is_awake)
            else:
                self.packets += wire.Decoder().feed(data[:end])
            data = data[end:]

    def _change_filter(self, reader):
        packet_id = reader.take(2, "")
        identifier = read_properties(reader, ALLOWED_IN_SUBSCRIBE, "").values.get(SUBSCRIPTION_ID)
        name = reader.string("")
        if not reader.has_more:
            self.filters.pop(name, None)
            self.say(wire.packet(0xB0, packet_id + bytes(2)))
        elif name in self.forbidden:
            self.refuse(packet_id)
        else:
            self.filters[name] = (qos := reader.byte("") & 3, identifier)
            self.say(wire.packet(0x90, packet_id + bytes((0, qos))))

    def refuse(self, packet_id):
        self.say(wire.packet(0x90, packet_id + b"\0\x87"))

    def say(self, *packets):
        self.end.feed(packets)

    def take(self):
        packets, self.packets = self.packets, []
        return packets

    def wait(self, *_):
        """It has no state that time or a disconnect changes."""

    turn = disconnect = wait


class Sites(Network):
    """The bridge runs at `a`. `near` is a client of it, and `far` one of `b`."""

    def __init__(self, seed=1):
        super().__init__(seed)
        self.a, self.b = self.broker("a"), self.broker("b")
        for broker in (self.a, self.b):
            broker.sessions["mqtt"] = partial(MqttSession, service=broker.core.service(MqttService))
        self.near, self.far = Device(self.a), Device(self.b)
        self.context = self.a.context()

    @property
    def status(self):
        return self.tickers[0].status()

    def build(self, *topics, **keys):
        """An earlier bridge dies, and leaves its checkpoint."""
        value = {"uri": "mqtt://b", "topics": list(topics or [topic()])}
        value |= {key.replace("_", "-"): each for key, each in keys.items()}
        checkpoint = self.status.checkpoint if self.tickers else ""
        for each in self.wires:
            each.cut()
        for each in self.tickers:
            each.abort()
        self.tickers = [Bridge(self.context, parse_bridge("/", value).with_client_ids(7), checkpoint)]

    def start(self, *topics, **keys):
        self.build(*topics, **keys)
        self.wait(2)

    def stop(self, reason=StopReason.PAUSED, seconds=2):
        self.tickers[0].stop(reason)
        self.wait(seconds)
        assert self.status.state is State.STOPPED
        assert (self.wires, self.context.budget.held_bytes) == ([], 0)


def change(broker, *commands):
    for command in commands:
        broker.core.submit(METADATA_GROUP, command)
    broker.wait(1)


def kept_filters(broker):
    """Of each session that has a queue."""
    metadata = broker.core.metadata
    queues = [metadata.subscribers.queue(each.uid) for each in metadata.topology.queues()]
    return [sorted(each.filters) for each in queues if each]


def carry(sites, count):
    """So many wires move once, in turn."""
    for at in range(count):
        sites.wires[at % len(sites.wires)].carry()
