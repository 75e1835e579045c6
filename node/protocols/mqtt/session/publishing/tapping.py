"""Shows MQTT messages to the taps of the node, as the records that AMQP's consumers would get."""

from collections.abc import Iterator, Sequence
from functools import partial

from node.broker.topics.names import record_key_of
from node.message.records import read_record
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import EXCHANGE, pack_records
from node.session.monitoring.taps import Taps, TruncatedMessage


def show_to_taps(taps: Taps, vhost: str, header: Header, payloads: Sequence[bytes]) -> None:
    destination = (EXCHANGE, record_key_of(header.topic))
    taps.observe(vhost, destination, header.topic, len(payloads), partial(_read, header, payloads))


def _read(header: Header, payloads: Sequence[bytes], body_bytes_max: int) -> Iterator[TruncatedMessage]:
    for payload in payloads:
        yield read_record(pack_records(header, [payload[:body_bytes_max]]), 0)[0], len(payload)
