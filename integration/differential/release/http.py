"""The HTTP API: the random requests and the crossings with AMQP, and what only Warren has. Answers count whole."""

import contextlib
import csv
import io
import re
from collections.abc import Iterator
from typing import Any

from integration.differential.api.cross_protocol import Crossing, crossings
from integration.differential.api.requests import Request, RequestGenerator, part
from integration.differential.api.responses import Answer, Broker, clean
from integration.differential.lockstep import Lockstep
from integration.differential.release.changes import Change, column_changes, json_changes
from integration.differential.release.programs import Pair
from integration.differential.release.size import Size
from integration.differential.steps import Step
from integration.harness import HOST
from tests.compatibility.served import ENDLESS, NAMES, furnished

STATISTICS = re.compile(
    r"(overview|nodes|cluster|connections|channels|consumers)\b|vhosts/.*/(connections|channels)"
)
"""Their values are of the moment."""
VALUES = ("", "0", "-1", "1", "100000", "true", "name", "ä")
"""For each parameter of a query."""
SAMPLED = ("/overview", "/queues", "/queues/{vhost}/{queue}", "/vhosts")
CSV = "format=csv&sort=protocol"
"""Columns come in the order of the first row that has them, and connections of MQTT have further ones."""
RANGES = ((60, 5), (3600, 5), (86400, 1), (0, 5))
_QUEUE = b'{"vhost": "/", "name": "imported", "durable": true%s}'
IMPORTS = {
    "nothing special": b'{"queues": [%s]}' % (_QUEUE % b""),
    "a doubled key": b'{"queues": [%s]}'
    % (_QUEUE % b', "arguments": {"x-max-length": 1, "x-max-length": 2}'),
    "a doubled section": b'{"queues": [], "queues": [%s]}' % (_QUEUE % b""),
    "an unknown field": b'{"queues": [%s]}' % (_QUEUE % b', "unheard_of": 1'),
    "an unknown section": b'{"unheard_of": [1], "queues": [%s]}' % (_QUEUE % b""),
    "an unknown argument": b'{"queues": [%s]}' % (_QUEUE % b', "arguments": {"x-unheard-of": 1.0}'),
    "a wrong argument": b'{"queues": [%s]}' % (_QUEUE % b', "arguments": {"x-max-length": "1"}'),
    "a byte order mark": b'\xef\xbb\xbf{"queues": [%s]}' % (_QUEUE % b""),
    "no JSON": b'{"queues": [',
    "no object": b"[]",
}
MESSAGES: tuple[dict[str, Any], ...] = (
    *({}, {"priority": 3}, {"expiration": "3600000"}, {"headers": {"x-dedup-id": "a"}}),
    *({"headers": {"x-delay": each}} for each in (3_600_000, "3600000", -5, "soon")),
    *({"headers": {"x-deliver-at": 2**42}}, {"headers": {"CC": ["other"], "BCC": ["hidden"]}}),
)


def of_requests(pair: Pair, size: Size) -> Iterator[list[Change]]:
    with _brokers(pair) as brokers:
        for seed in size.seeds:
            drawing = RequestGenerator(seed)
            yield _play(f"seed {seed}", list(drawing.sequence()), brokers)
            for broker in brokers:
                clean(broker, drawing)


def of_crossings(pair: Pair, size: Size) -> Iterator[list[Change]]:
    with _brokers(pair) as brokers:
        for title, crossing in (*size.sample(crossings()), *_own_crossings()):
            yield _play(title, crossing, brokers)


def of_queries(pair: Pair, size: Size) -> Iterator[list[Change]]:
    """Each route that the release describes: its columns as CSV, and whether it takes odd values of its parameters."""
    with furnished(pair.release), furnished(pair.present), _brokers(pair) as brokers:
        described = brokers[0].ask_whole(Request("GET", "openapi.json")).body["paths"]
        for route, methods in described.items():
            if "get" not in methods or f"/api{route}" in ENDLESS:
                continue
            path = re.sub(r"{(\w+)}", lambda name: part(NAMES.get(name[1], "-")), route[1:])
            names = [each["name"] for each in methods["get"]["parameters"] if each["in"] == "query"]
            changes = []
            for query in _queries(route, names, size):
                request = Request("GET", f"{path}?{query}")
                release, present = (broker.ask_whole(request) for broker in brokers)
                changes += _status_changes(f"{request}", release, present)
                if query == CSV and release.is_done and present.is_done:
                    changes += column_changes(f"{request} columns", _header(release), _header(present))
            yield changes


def _queries(route: str, names: list[str], size: Size) -> list[str]:
    """Ranges of samples are also tried on a release that does not describe them."""
    odd = [f"{name}={part(value)}" for name in names for value in VALUES][
        len(route) % size.every :: size.every
    ]
    ranges = [f"lengths_age={age}&lengths_incr={step}" for age, step in RANGES if route in SAMPLED]
    return [*([CSV] if "format" in names else []), *ranges, *odd]


def _header(answer: Answer) -> list[str]:
    return next(csv.reader(io.StringIO(answer.body)), [])


def _own_crossings() -> Iterator[tuple[str, Crossing]]:
    """What RabbitMQ has no counterpart of: the remarks of an import, and the browsing of a queue."""
    imported, browsed = "queues/%2F/imported", "queues/%2F/browsed"
    for title, text in IMPORTS.items():
        asked = [Request("POST", path, text) for path in ("definitions?dry_run=true", "definitions")]
        yield f"import of {title}", [*asked, Request("GET", imported), Request("DELETE", imported)]
    for properties in MESSAGES:
        message = {
            "properties": properties,
            "routing_key": "browsed",
            "payload": "m",
            "payload_encoding": "string",
        }
        yield f"browsing of {properties}", [
            Request("PUT", browsed, {"durable": True, "arguments": {"x-max-priority": 5}}),
            Request("POST", "exchanges/%2F/amq.default/publish", message),
            Request("GET", f"{browsed}/messages"),
            Request("DELETE", browsed),
        ]  # fmt: skip


def _play(title: str, crossing: Crossing, brokers: list[Broker]) -> list[Change]:
    changes = []
    with contextlib.closing(Lockstep(brokers[0].amqp, brokers[1].amqp, explain=None)) as lockstep:
        for number, each in enumerate(crossing):
            where = f"{title}, step {number}: {each}"
            if isinstance(each, Step):
                found = lockstep.differences(each)
                changes += [Change(where, f"{one.reference}", f"{one.warren}") for one in found]
                continue
            release, present = (broker.ask_whole(each) for broker in brokers)
            if changed := _status_changes(where, release, present):
                changes += changed
            else:
                has_values = not STATISTICS.match(each.path)
                changes += json_changes(f"{where} body", release.body, present.body, has_values=has_values)
        if steps := [each for each in crossing if isinstance(each, Step)]:
            lockstep.clean(steps)
    return changes


def _status_changes(where: str, release: Answer, present: Answer) -> list[Change]:
    is_same = (release.status, release.location) == (present.status, present.location)
    return [] if is_same else [Change(f"{where} status", f"{release}"[:300], f"{present}"[:300])]


@contextlib.contextmanager
def _brokers(pair: Pair) -> Iterator[list[Broker]]:
    with contextlib.ExitStack() as stack:
        brokers = [Broker(HOST, node.http, amqp_port=node.amqp) for node in pair]
        yield [stack.enter_context(contextlib.closing(each)) for each in brokers]
