"""Renders the rows of queue arguments: as the tables of the reference, and as the fields of the page."""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS
from node.broker.queue_arguments import (
    DORMANT_IN_OLD_QUEUES,
    QUEUE_ARGUMENTS,
    STREAM_SETTINGS,
    ByPolicy,
    Change,
    InStreams,
    QueueArgument,
)

FIRST_KEYS = (
    "max-length", "max-length-bytes", "overflow", "message-ttl", "expires", "delivery-limit",
    "dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy",
    "consumer-timeout", "unlimited-returns", "consumer-timeout-action", "consumer-disconnected-timeout",
    "max-priority", "quorum-priorities", "delayed-retry-type", "delayed-retry-min", "delayed-retry-max",
    "order-by", "delivery-rate", "max-unacked", "fair-by", "key-delivery-rate", "key-max-unacked",
    "dedup-window", "dedup-max", "dedup-by", "message-deduplication", "unique-until",
    "retain-acked", "retain-acked-bytes", "stuck-after", "colocate",
)  # fmt: skip
"""Readers get these first, by topic. All others follow in the order of the table, which is that of errors."""
PAGES = {
    "x-max-length": "concepts/limits.md",
    "x-message-ttl": "concepts/ttl.md",
    "x-dead-letter-exchange": "concepts/dead-letters.md",
    "x-delivery-limit": "concepts/retries-and-delays.md",
    "x-unlimited-returns": "concepts/retries-and-delays.md#unlimited-returns",
    "x-max-priority": "concepts/priority.md",
    "x-single-active-consumer": "concepts/single-active-consumer.md",
    "x-retain-acked": "concepts/replay.md",
    "x-order-by": "concepts/order-by-key.md",
    "x-delivery-rate": "concepts/task-queues.md",
    "x-quorum-priorities": "concepts/priority.md",
    "x-dedup-window": "concepts/deduplication.md",
    "x-dedup-by": "concepts/deduplication.md#when-the-id-alone-should-count",
    "x-unique-until": "concepts/task-queues.md#unique-jobs",
    "x-stuck-after": "operations/tracing.md#find-a-stuck-consumer",
    "x-colocate": "concepts/transactions.md#keep-queues-together",
}
"""The arguments that the reference links to a page of docs/."""
ROWS = [
    QUEUE_ARGUMENTS[name] for name in dict.fromkeys([*(f"x-{key}" for key in FIRST_KEYS), *QUEUE_ARGUMENTS])
]
FORM_ROWS = {row.name.removeprefix("x-"): row for row in ROWS if row.setting}


def reference_parts() -> dict[str, str]:
    """The generated parts of queue-arguments.md, by the names in their markers."""
    general = [row for row in ROWS if not row.is_streams_only]
    idle_in_streams = [
        row for row in ROWS if row.in_streams is not InStreams.REFUSED and row.name not in STREAM_SETTINGS
    ]
    return {
        "queues": "\n".join(_table(general)),
        "without effect": "These arguments are accepted without effect: "
        f"{_names(row for row in general if not row.setting)}. So are policy keys such as `ha-mode`.",
        "dormant": "These arguments are *dormant* in a queue from before release 1.1: "
        f"{_names(row for row in ROWS if row.name in DORMANT_IN_OLD_QUEUES)}.",
        "streams": "\n".join(_table(row for row in ROWS if row.is_streams_only))
        + f"\n\nOf the first table, streams take {_names(row for row in general if row.name in STREAM_SETTINGS)}. "
        f"They accept {_names(idle_in_streams)} without effect, and refuse the others.",
    }


def _table(rows: Iterable[QueueArgument]) -> Iterator[str]:
    yield "| argument | values | default | set by |"
    yield "|---|---|---|---|"
    for row in (row for row in rows if row.setting):
        name = f"[`{row.name}`](../{PAGES[row.name]})" if row.name in PAGES else f"`{row.name}`"
        values = row.values.text or ", ".join(f"`{each}`" for each in row.values.choices)
        ways = {
            "policy": row.by_policy >= ByPolicy.ORDINARY,
            "operator": row.by_policy >= ByPolicy.OPERATOR,
            "live": row.change is Change.LIVE,
        }
        yield f"| {name} | {values} | {row.default} | {', '.join(way for way, can in ways.items() if can)} |"


def _names(rows: Iterable[QueueArgument]) -> str:
    *names, last = [f"`{row.name}`" for row in rows]
    return f"{', '.join(names)} and {last}"


def form_fields() -> str:
    """As JSON, with a line for each field."""
    fields = [_field(key, row) for key, row in FORM_ROWS.items()]
    targets = {ALTERNATE: ["exchanges"]} | {key: ["queues", "exchanges"] for key in FEDERATION_KEYS}
    fields += [{"key": key, "kind": "text", "for": targets[key], "setBy": ["policies"]} for key in targets]
    return "[\n" + ",\n".join(f"  {{ {json.dumps(field)[1:-1]} }}" for field in fields) + "\n]\n"


def _field(key: str, row: QueueArgument) -> dict[str, Any]:
    targets = {"queues": not row.is_streams_only, "streams": row.name in STREAM_SETTINGS}
    ways = {
        "declaration": True,
        "policies": row.by_policy >= ByPolicy.ORDINARY,
        "operator-policies": row.by_policy >= ByPolicy.OPERATOR,
        "change": row.change is Change.LIVE,
    }
    return {
        "key": key,
        "kind": row.values.kind,
        "for": [target for target, acts in targets.items() if acts],
        "setBy": [way for way, can in ways.items() if can],
        **({"choices": row.values.choices} if row.values.choices else {}),
    }


def form_hints() -> str:
    """The English text under each field, as JSON."""
    return json.dumps({key: row.hint for key, row in FORM_ROWS.items()}, indent=2) + "\n"
