"""The rows of a group's checkpoint: its origin streams, its state machine, and the rolling hash of its log."""

from cluster.replication.checksums import RollingHash
from cluster.replication.origin import Origins
from cluster.replication.state_machine import Row, StateMachine
from cluster.types import SnapshotMeta

ORIGIN_ROWS = b"o"
MACHINE_ROWS = b"m"
ROLLING_HASH_ROW = b"t"


def changed_rows(origins: Origins, rolling_hash: RollingHash, machine: StateMachine) -> list[Row]:
    """The rows that changed since the last call."""
    rows: list[Row] = [(ORIGIN_ROWS + k, v) for k, v in origins.changed_rows()]
    rows.append((ROLLING_HASH_ROW, rolling_hash.row()))
    rows += [(MACHINE_ROWS + k, v) for k, v in machine.checkpoint(full=False)]
    return rows


def restore(
    rows: list[tuple[bytes, bytes]],
    applied: int,
    origins: Origins,
    rolling_hash: RollingHash,
    machine: StateMachine,
) -> None:
    cut = len(ORIGIN_ROWS)
    origins.restore([(k[cut:], v) for k, v in rows if k.startswith(ORIGIN_ROWS)])
    machine.restore([(k[cut:], v) for k, v in rows if k.startswith(MACHINE_ROWS)])
    rolling_hash.restore([v for k, v in rows if k == ROLLING_HASH_ROW], applied)


def is_state(rows: list[tuple[bytes, bytes]], meta: SnapshotMeta, machine: StateMachine) -> bool:
    """Whether another member's rows can be restored as the state at `meta`. `machine` itself does not change."""
    blank = machine.blank()
    blank.version = meta.machine_version
    try:
        restore(rows, meta.index, Origins(), RollingHash(), blank)
    except Exception:  # noqa: BLE001 - malformed rows may raise anything
        return False
    return True
