"""Admits what queues grow by when their settings change: one policy may change any number of them.

The metadata takes a change whatever the nodes' memory, and the queues grow only when their shards get the arguments.
So whoever sends these asks here first, for each queue. A queue without room keeps its settings until there is some.
To make that rare, the HTTP API refuses a change beforehand if all its queues together would have no room.
"""

from collections.abc import Mapping
from enum import Enum, auto
from operator import attrgetter
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import Settings, settings_of
from node.broker.queues.commands.costs import creation_bytes, spare_bytes, state_bytes
from node.broker.queues.machine import QueueMachine
from node.control.jobs import Growth
from node.errors import ResourceError
from node.session.flow_control.charges import JOB_BYTE
from node.session.flow_control.memory_guard import MemoryGuard

CHANGE_BYTES: Final = 1 << 10
"""Any change, until its checkpoint is written. That alone never waits: a limit may be what ends an alarm."""
DEAD_LETTERING_BYTES: Final = 10 << 10
"""The outbox and the job of a queue that begins to push out messages."""
GROWTH: Final = Growth("applying changed settings to", "undo the policy, or delete queues")

_PLAIN: Final = Settings()
_LIMITS: Final = attrgetter("dead_letters", "length_max", "bytes_max", "ttl_ms", "delivery_limit")


class Verdict(Enum):
    ADMITTED = auto()
    UNMEASURED = auto()  # ask again after the next measurement
    NO_ROOM = auto()


class SettingsAdmission:
    """It spends the memory that is spare, like the jobs of leaders. Without any, a reserve serves a few queues."""

    def __init__(self, memory: MemoryGuard, queues: Mapping[int, QueueMachine]) -> None:
        self._memory = memory
        self._queues = queues
        self._reserved_bytes = 0  # since memory was last spare

    def check_room(self, size_bytes: int) -> None:
        """Raises ResourceError unless there is room for the sum of `growth_bytes` over the queues of a change."""
        spare_bytes = 0 if self._memory.is_recovering_from_oom else self._memory.spare_bytes(JOB_BYTE)
        if size_bytes > (room_bytes := max(spare_bytes, self._reserve_left_bytes)):
            raise ResourceError(
                f"low on memory: these settings need {-(-size_bytes >> 20):,} MiB for all their queues, and a node "
                f"has room for {room_bytes >> 20:,} MiB, so nothing was changed; apply them to fewer queues, "
                "delete queues, or give the nodes more memory"
            )

    def admit(self, record: QueueRecord) -> Verdict:
        """Charge the command that gives a queue the effective arguments of its record."""
        return self._admit(self._cost_bytes(record), self._reserve_left_bytes)

    def admit_creation(self, record: QueueRecord) -> Verdict | None:
        """Charge the creation of a queue that nobody has used yet. None: it has no room, and nobody waits for it.

        It leaves half of the reserve to changes, for which an operator waits.
        """
        reserve_bytes = self._reserve_left_bytes - self._memory.reserved(JOB_BYTE) // 2
        verdict = self._admit(creation_bytes(record.settings), reserve_bytes)
        return None if verdict is Verdict.NO_ROOM else verdict

    def _admit(self, size_bytes: int, reserve_bytes: int) -> Verdict:
        memory = self._memory
        if size_bytes:
            if not memory.is_recovering_from_oom and size_bytes <= memory.available(JOB_BYTE):
                self._reserved_bytes = 0
            elif size_bytes <= reserve_bytes:
                self._reserved_bytes += size_bytes
            elif memory.is_measured(JOB_BYTE) or memory.is_exhausted(JOB_BYTE, is_urgent=False):
                return Verdict.NO_ROOM
            else:
                return Verdict.UNMEASURED
        memory.spend(JOB_BYTE.times(size_bytes + CHANGE_BYTES))
        return Verdict.ADMITTED

    @property
    def _reserve_left_bytes(self) -> int:
        return max(self._memory.reserved(JOB_BYTE) - self._reserved_bytes, 0)

    def _cost_bytes(self, record: QueueRecord) -> int:
        """Without a local replica, it assumes the worst."""
        before, has_messages, after = _PLAIN, True, record.settings
        if (machine := self._queues.get(record.group)) is not None:
            if (current := machine.arguments_of(record.uid)) is None:
                return creation_bytes(after)  # the change creates it
            before = settings_of(current[0])
            has_messages = machine.backlog(record.uid)[0] > 0
        may_push_out = after.is_limited or after.ttl_ms >= 0 or after.delivery_limit >= 0
        is_pushing_out = (
            has_messages and after.dead_letters and may_push_out and _LIMITS(before) != _LIMITS(after)
        )
        return growth_bytes(before, after) + (DEAD_LETTERING_BYTES if is_pushing_out else 0)


def growth_bytes(before: Settings, after: Settings) -> int:
    """What a queue keeps for new settings, however few messages it has. A backfill admits the rest."""
    return max(state_bytes(after) + spare_bytes(after) - state_bytes(before) - spare_bytes(before), 0)
