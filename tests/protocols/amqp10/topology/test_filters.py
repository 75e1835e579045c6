"""Offsets and filters on streams."""

from typing import Any

import pytest

from node.protocols.amqp10.session.filters import APP_PROPERTIES_FILTER, PROPERTIES_FILTER
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, value_body
from node.protocols.amqp10.wire.types import Described, Int, Symbol, Timestamp, Ulong
from node.session.delivery.filtered_reader import SKIP_COST_BYTES
from tests.protocols.amqp10.topology.application import Application, refusal, terminus, values
from tests.session.loopback import Loopback

OFFSET, VALUES, UNFILTERED = (
    f"rabbitmq:stream-{name}" for name in ("offset-spec", "filter", "match-unfiltered")
)
MESSAGES: list[tuple[str | None, dict[str, Any], str]] = [
    ("order.new", {"n": Int(1), "city": "Köln"}, "red"),
    ("order.paid", {"n": True}, "blue"),
    ("&.new", {"n": 1.0, "city": 7}, ""),
    (None, {}, "red"),
]


def with_stream(broker: Loopback | None = None, rounds: int = 1) -> Application:
    """The body of each message is its offset. They come ten seconds apart, unless there are several rounds."""
    app = Application(broker)
    assert app.request("PUT", "/queues/s", {"arguments": {"x-queue-type": "stream"}})[0] == 201
    sender = app.sender("/queues/s")
    for offset, (subject, application, value) in enumerate(MESSAGES * rounds):
        message = Message(properties=Properties(subject=subject), body=value_body(offset))
        message.application_properties = application
        message.annotations = {Symbol("x-stream-filter-value"): value} if value else {}
        sender.send(message)
        if rounds == 1:
            app.flush()
            app.broker.pass_time(10_000)
    app.flush()
    return app


def source(filters: dict[Any, Any], address: str = "/queues/s") -> p.Source:
    described = [
        Described(Symbol(kind) if isinstance(kind, str) else kind, value)
        for kind, value in ({OFFSET: "first"} | filters).items()
    ]
    return p.Source(address, filter={f"f{number}": each for number, each in enumerate(described)})


@pytest.mark.parametrize(
    ("filters", "offsets"),
    [
        ({}, [0, 1, 2, 3]),
        ({OFFSET: Symbol("next")}, []),
        ({OFFSET: Ulong(2)}, [2, 3]),
        ({OFFSET: Timestamp(15_000)}, [2, 3]),
        ({OFFSET: "15s"}, [3]),
        ({VALUES: "red"}, [0, 3]),
        ({VALUES: ["blue", "green"], UNFILTERED: True}, [1, 2]),
        ({PROPERTIES_FILTER: {"subject": "order.new"}}, [0]),
        ({Ulong(0x173): {"subject": "&p:order."}}, [0, 1]),
        ({PROPERTIES_FILTER: {"subject": "&s:.new"}}, [0, 2]),
        ({PROPERTIES_FILTER: {"subject": "&&.new"}}, [2]),
        ({PROPERTIES_FILTER: {"subject": "order.new", "group-id": "g"}}, []),
        ({APP_PROPERTIES_FILTER: {"n": 1}}, [0, 2]),
        ({APP_PROPERTIES_FILTER: {"n": True}}, [1]),
        ({APP_PROPERTIES_FILTER: {"city": None}}, [0, 2]),
        ({Ulong(0x174): {"city": "&p:Kö"}}, [0]),
        ({PROPERTIES_FILTER: {"subject": "&p:order"}, APP_PROPERTIES_FILTER: {"n": 1}}, [0]),
        ({PROPERTIES_FILTER: {"subject": "&p:order"}, VALUES: "red"}, [0]),
    ],
)
def test_reader_gets_what_passes_all_filters(filters: dict[Any, Any], offsets: list[int]) -> None:
    link = with_stream().receiver(source(filters))
    assert (values(link), terminus(link).filter) == (offsets, source(filters).filter)
    assert [each.message.annotations["x-stream-offset"] for each in link.deliveries] == offsets


def test_filter_without_a_descriptor_goes_by_its_name() -> None:
    assert values(with_stream().receiver(p.Source("s", filter={OFFSET: 3, "unset": None}))) == [3]


def test_headers_from_another_protocol_are_application_properties() -> None:
    app = with_stream()
    app.broker.connect().login().open().publish("s", b"old", headers={"city": "Bonn"})
    assert values(app.receiver(source({APP_PROPERTIES_FILTER: {"city": "Bonn"}}))) == [b"old"]


@pytest.mark.parametrize(
    ("filters", "condition"),
    [
        ({"amqp:sql-filter": "n = 1"}, "not-implemented"),
        ({Ulong(0x468C00000004): "n = 1"}, "not-implemented"),
        ({OFFSET: "soon"}, "precondition-failed"),
        ({OFFSET: Ulong(1 << 63)}, "precondition-failed"),
        ({OFFSET: Timestamp(-1)}, "invalid-field"),
        ({VALUES: [1]}, "precondition-failed"),
        ({VALUES: None}, "invalid-field"),
        ({PROPERTIES_FILTER: "subject"}, "invalid-field"),
        ({PROPERTIES_FILTER: {"colour": "red"}}, "invalid-field"),
        ({PROPERTIES_FILTER: {"subject": "&x:a"}}, "invalid-field"),
        ({PROPERTIES_FILTER: {"to": "a"}, Ulong(0x173): {"to": "b"}}, "invalid-field"),
        ({APP_PROPERTIES_FILTER: {"n": [1]}}, "invalid-field"),
        ({APP_PROPERTIES_FILTER: dict.fromkeys(map(str, range(17)))}, "invalid-field"),
    ],
)
def test_filter_that_cannot_be_applied_refuses_the_link(filters: dict[Any, Any], condition: str) -> None:
    link = with_stream().receiver(source(filters))
    assert (refusal(link), values(link)) == (condition, [])


def test_filter_on_a_queue_refuses_the_link() -> None:
    app = Application()
    app.sender("q")
    assert refusal(app.receiver(source({}, "q"))) == "not-implemented"


def test_reader_of_a_missing_stream_declares_no_queue_in_its_place() -> None:
    app = Application()
    assert (refusal(app.receiver(source({}, "s"))), app.queue_names()) == ("not-found", [])


def test_search_that_takes_many_turns_misses_nothing() -> None:
    app = with_stream(Loopback(output_bytes_max=7 * SKIP_COST_BYTES), rounds=50)
    link = app.receiver(source({PROPERTIES_FILTER: {"subject": "&s:.new"}, VALUES: "red"}))
    assert values(link) == list(range(0, 200, 4))
