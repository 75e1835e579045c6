"""Values of AMQP that JSON lacks, and fields that RabbitMQ 4.2 always has."""

import pytest

from node.management.api.responses.json_writer import dump
from node.message.field_types import LongstrBytes
from tests.management.api.client import ApiDriver


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (b"", b'""'),
        (b"text", b'"text"'),
        (b"caf\xe9", b'"Not UTF-8, base64 is: Y2Fm6Q=="'),
        ([{"a": LongstrBytes(b"caf\xe9")}], b'[{"a":"Not UTF-8, base64 is: Y2Fm6Q=="}]'),
        (b"\xff" * 60, b'"Not UTF-8, base64 is: ' + b"/" * 76 + b'\\n////"'),
    ],
)
def test_bytes_are_shown_without_loss(value: object, shown: bytes) -> None:
    assert dump(value) == shown


def test_queues_are_not_internal_and_classic_by_default() -> None:
    api = ApiDriver()
    api.alone.declare("jobs")
    queue, vhost = api("GET", "queues/%2F/jobs").json, api("GET", "vhosts/%2F").json
    assert (queue["internal"], queue["type"]) == (False, "classic")
    assert vhost["default_queue_type"] == vhost["metadata"]["default_queue_type"] == "classic"
    assert api("GET", "overview").json["default_queue_type"] == "classic"
