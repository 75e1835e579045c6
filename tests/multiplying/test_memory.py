"""Whatever can be created is charged at least the memory that it takes. `TEST_SWEEPS=1 pytest -s` prints the table.

The kinds come from the code's own tables. So a new kind fails here until memory_table.py has a row for it, and that row
fails until the kind is charged.
"""

import inspect
import re
from collections.abc import Iterator
from functools import cache

import pytest

from node.broker.metadata.rows import RowKind
from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.links.kinds import COMPANION_PARSERS, KINDS
from node.runtime.protocols import PROTOCOLS
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.context import SessionContext
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control import charges
from tests.multiplying.memory_scene import Result, Row, all_charges, measure
from tests.multiplying.memory_table import rows
from tests.sweeps import sweep

pytestmark = pytest.mark.timeout(600)  # whichever test comes first measures all rows

ROWS = {row.name: row for row in rows()}
VARIANTS = re.compile(
    r"(x-.*|direct|fanout) (exchange|binding)|(AMQP-1.0|MQTT.*|STOMP) unacked message|unacked message of .*"
    r"|(AMQP-1.0|STOMP-.*) subscription|(colocated|ordered|priority) queue|(fair )?queue (of|with|that [dr]).*"
    r"|stream with .*|channel with .*|.* for .* (unique|fair) queues|20 priorities .*|federated queue"
    r"|vhost metadata|tracing|topic permission|limits|online|parameter|author"
)
"""These rows repeat the charges of another. The tests below fail if the rest lacks a charge or a class."""
MEASURED = dict(
    sweep(ROWS.items(), sample=[each for each in ROWS.items() if not VARIANTS.fullmatch(each[0])])
)
BOUNDED_BYTES_MAX = 8 << 20
"""Of all things of a kind that has a bound in place of a charge."""

WITHOUT_A_ROW = {
    "a node has one, or one for each shard or peer": {
        *(
            RowKind.HEADER,
            RowKind.UID_GAP,
            RowKind.MOVE,
            RowKind.MOVE_PLAN,
            RowKind.PLACED_QUEUE,
            RowKind.HOME_SHARDS,
            RowKind.SUBSCRIBER_NODE,
        ),
        *(RowKind.RETIREMENT, RowKind.CLEARED_RETIREMENT, RowKind.PREDECESSOR),
        *("local_transient_groups", "node", "options", "moves", "stopwatch", "faults"),
    },
    "a cluster knows a few standbys, and a user has the tag once": {RowKind.STANDBY, RowKind.STANDBY_TAG},
    "it is a budget itself": {
        "expansions",
        "input_budget",
        "memory",
        "output_budget",
        "pressure",
        "throttles",
        "transactions",
        "windows",
    },
    "it has an entry for a thing that has a row, and is measured with that": {
        *("channel_counts", "consumers", "counters", "gate", "lag_control", "router"),
        *("metadata_sync", "queue_creator", "queue_watchers", "readers"),
        *("stalled", "successions", "tickets", "timers", RowKind.AUDIT_MAKER),
    },
    "it is what stays of a connection or a queue, which was charged more": {"closes", RowKind.TOMBSTONE},
    "it lasts for a request, which back-pressure counts": {
        "dirty",
        "outputs",
        "requests",
        "shared_runs",
        RowKind.AUDIT_INTENT,
    },
    "the audit trail bounds its outboxes and its tallies": {
        *(RowKind.AUDIT_SECTION, RowKind.AUDIT_RECORD, RowKind.AUDIT_TALLY, RowKind.AUDIT_MIXED_TALLY),
    },
    "it is a cache or a backlog with a bound of its own": {
        "batcher",
        "events",
        "firehose",
        "locator",
        "topics",
        "tracer",
        "publish_tracer",
    },
}
"""Entries of the code's tables that nobody can multiply, by the reason."""


def _leaves(base: type) -> Iterator[type]:
    for each in base.__subclasses__():
        # A client of the HTTP API lasts for a request, and the API bounds those.
        if each.__module__.startswith("node.") and not each.__module__.startswith("node.management."):
            yield from [each] if not each.__subclasses__() and not inspect.isabstract(each) else _leaves(each)


CLASSES = tuple(each for base in (ClientSession, ClientChannel, ClientConsumer) for each in _leaves(base))


@cache
def result_of(name: str) -> Result:
    return measure(ROWS[name], CLASSES)


def fault_of(row: Row, result: Result) -> str:
    """The charge of a declaration is the manual's bound for a queue, so it must do without that of the first use."""
    charged = sum(result.charged.values()) - result.charged.get(charges.FIRST_USE.what, 0)
    if missing := row.charges - result.charged.keys():
        return f"it is not charged as {sorted(missing)}"
    if row.bound:
        return "its bound is too high" if row.bound * result.measured > BOUNDED_BYTES_MAX else ""
    return f"it takes {result.measured} bytes, and is charged {charged}" if result.measured > charged else ""


@pytest.mark.starts_early
def test_each_thing_is_charged_what_it_takes() -> None:
    print("\n| one | takes, in bytes | is charged | as |\n|---|---:|---:|---|")
    for name, row in MEASURED.items():
        measured, charged, _ = result_of(name)
        names = ", ".join(sorted(charged)) or f"nothing: a node has at most {row.bound}"
        print(f"| {name} | {measured:,} | {sum(charged.values()):,} | {names} |")
    assert {name: fault for name, row in MEASURED.items() if (fault := fault_of(row, result_of(name)))} == {}


def test_each_kind_has_a_row() -> None:
    """Exchange types and the dialects of protocols get their rows from their tables."""
    arguments = [name for name, row in QUEUE_ARGUMENTS.items() if row.setting]
    kinds = [*RowKind, *PROTOCOLS, *KINDS, *COMPANION_PARSERS, *arguments, *SessionContext.__slots__]
    covered = set().union(*[row.covers for row in ROWS.values()], *WITHOUT_A_ROW.values())
    assert [kind for kind in kinds if kind not in covered] == []


def test_each_class_of_sessions_channels_and_consumers_is_multiplied_by_a_row() -> None:
    assert set(CLASSES) - set().union(*[result_of(name).classes for name in MEASURED]) == set()


def test_table_fails_without_any_one_charge() -> None:
    """So each charge that a module defines has a row that depends on it."""

    def is_missed(what: str) -> bool:
        results = [(row, result_of(name)) for name, row in MEASURED.items()]
        return any(
            fault_of(
                row,
                result._replace(charged={key: size for key, size in result.charged.items() if key != what}),
            )
            for row, result in results
            if what in result.charged
        )

    assert [what for what in sorted(all_charges()) if not is_missed(what)] == []


def test_measurement_notices_a_charge_that_is_too_low(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(charges, "QUEUE", charges.QUEUE._replace(size_bytes=1_000))
    assert "is charged 1000" in fault_of(ROWS["queue"], measure(ROWS["queue"], ()))
