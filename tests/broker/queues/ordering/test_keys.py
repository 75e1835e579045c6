"""What counts as the key of a message, and which values x-order-by takes."""

from zlib import crc32

import pytest

from cluster.replication.version import FLOOR
from node.broker.metadata.declare_checks import check_queue_arguments
from node.broker.metadata.policies.definition import version_of_definition
from node.broker.queues.commands.hollow import hollowed
from node.broker.queues.ordering.keys import read_all_hashes, read_keys
from node.broker.version import NEWEST, Behaviour
from node.errors import PreconditionFailed
from node.message.field_types import Byte, Long, UnsignedByte
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import enqueue
from tests.compatibility.new_arguments import pretend_is_new


@pytest.mark.parametrize(
    ("headers", "key"),
    [
        *[
            ({"before": [1], "id": value}, b"200")
            for value in ("200", b"200", 200, Long(200), UnsignedByte(200))
        ],
        ({"id": Byte(-1)}, b"-1"),
        *[(headers, b"") for headers in (None, {}, {"id": None}, {"ID": "x"}, {"other": {"id": "x"}})],
    ],
)
def test_key_in_a_header(headers, key):
    record = pack_record(
        "shop", "route", BasicProperties(content_type="text/plain", headers=headers), b"body"
    )
    data = b"".join(enqueue([1], 3, record * 3))
    assert read_keys("header:id", data, 0, 0, 3) == [key] * 3
    assert read_keys("routing-key", data, 0, 2, 1) == [b"route"]


@pytest.mark.parametrize(("app_id", "key"), [("g", b"g"), (None, b"")])
def test_key_in_the_group_id(app_id, key):
    properties = BasicProperties(headers={"a": 1}, timestamp=1, user_id="u", app_id=app_id, cluster_id="c")
    data = b"".join(enqueue([1], 2, pack_record("", "route", properties, b"body") * 2))
    assert read_keys("group-id", data, 0, 0, 2) == [key] * 2


def test_group_id_needs_the_version_that_knows_it():
    arguments = {"x-order-by": "group-id"}
    with pytest.raises(PreconditionFailed, match='"expected routing-key or header:NAME"'):
        check_queue_arguments(
            "/", "q", arguments, durable=True, exclusive=False, version=Behaviour.RELEASE_0_5
        )


def test_keys_of_a_hollow_entry_keep_their_places():
    records = [pack_record("", key, BasicProperties(), b"") for key in "abcde"]
    data = hollowed(b"".join(enqueue([1], 5, b"".join(records))), [(0, 1, 1), (0, 3, 1)], as_of=9)
    assert read_all_hashes("routing-key", data, 0) == [0, crc32(b"b"), 0, crc32(b"d")]


def test_damaged_records_have_no_key():
    assert read_keys("header:id", b"".join(enqueue([1], 2)), 0, 0, 2) == [b"", b""]


@pytest.mark.parametrize(
    "arguments",
    [
        *[{"x-order-by": value} for value in ("", "id", "header:", "header:" + "é" * 128, 5, None)],
        {"x-order-by": "routing-key", "x-max-priority": 3},
    ],
)
def test_wrong_argument_is_refused_from_the_version_that_knows_it(arguments):
    check_queue_arguments("/", "q", arguments, durable=True, exclusive=False, version=Behaviour.RELEASE_0_4)
    with pytest.raises(PreconditionFailed, match="invalid arg 'x-order-by'"):
        check_queue_arguments("/", "q", arguments, durable=True, exclusive=False)


def test_policy_needs_the_version_of_its_newest_key(monkeypatch):
    pretend_is_new(monkeypatch, "x-dedup-by")
    assert version_of_definition({"max-length": 5, "ha-mode": "all"}) == FLOOR
    assert version_of_definition({"max-length": 5, "dedup-by": "id"}) is NEWEST
