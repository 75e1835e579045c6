"""A sample of all kinds of metadata, and its way through a checkpoint."""

from typing import Any

from node.broker.metadata import changes as commands
from node.broker.metadata.machine import MetadataMachine
from tests.broker.metadata.driver import NODE, exchange, queue

Commands = list[tuple[bytes, ...]]


def sample() -> list[Commands]:
    """Entries with some of everything."""
    table: dict[str, Any] = {"z": 1, "a": [1, {"y": None, "b": "text"}], "x-max-length": 5}
    types = ("direct", "fanout", "topic", "headers")
    bound = [(f"q{n}", kind, f"k.{n}") for n in range(5) for kind in ("topic", "headers")]
    return [
        [queue(f"q{n}", arguments=table, exclusive=n == 3, session=n) for n in range(5)],
        [exchange(kind, kind, auto_delete=kind == "fanout") for kind in types],
        [exchange("alt", arguments={"alternate-exchange": "fanout"}), commands.add_vhost(1, "v")],
        [commands.bind_queue(1, "/", name, kind, key, table, 3) for name, kind, key in bound],
        [commands.bind_exchange(1, "/", "fanout", "topic", "#", {})],
        [commands.bind_queue(1, "/", "q1", "fanout", "", {}, 1), commands.add_vhost(1, "w")],
        [
            commands.add_user(1, "u", b"salt", b"hash", ("b", "a")),
            *(commands.change_queue(1, "/", name, {"x-max-length": 3}) for name in ("q0", "q1")),
        ],
        [commands.set_permissions(1, "u", "v", "a", "b", "c"), commands.delete_vhost(1, "w")],
        [commands.close_session(0, 3), commands.unbind_queue(1, "/", "q2", "topic", "k.2", table, 2)],
        [commands.delete_queue(1, 65536), queue("q0")],
        [commands.delete_exchange(1, "/", "direct", if_unused=False), queue("mine", exclusive=True)],
    ]


def as_rows(machine: MetadataMachine) -> list[tuple[bytes, bytes]]:
    return [(key, value) for key, value in machine.checkpoint(full=True) if value is not None]


def restored(rows: list[tuple[bytes, bytes]], node: int = NODE) -> MetadataMachine:
    machine = MetadataMachine(node)
    machine.restore(rows)
    return machine
