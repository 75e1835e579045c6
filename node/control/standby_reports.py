"""The instants that the standbys have reported.

A standby reports every few seconds, and an idle cluster should write nothing for that. So the nodes pass the reports
on in memory. The leader of the metadata saves one when no newer one follows, or when the saved one is far behind.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.sites import Standby
from node.session.context import SessionContext
from node.session.pending_requests import Script, Task
from node.session.worker import Worker

SAVE_DEBOUNCE_MS: Final = 15_000
UNSAVED_MS_MAX: Final = 300_000


class StandbyReports:
    """The instants go by the uids of the standbys, so one that is forgotten comes back only by a report of its own."""

    def __init__(self, context: SessionContext) -> None:
        self._node = context.node
        self._instants: dict[int, int] = {}
        self._save_worker = Worker(context.requests)

    def standbys(self) -> list[Standby]:
        """Each with the newest instant that this node knows."""
        return [
            each._replace(instant_ms=max(each.instant_ms, self._instants.get(each.uid, 0)))
            for each in self._node.metadata.standbys.records()
        ]

    def instants(self) -> list[tuple[int, int]]:
        """For the `note` of another node."""
        return [(each.uid, each.instant_ms) for each in self.standbys()]

    def note(self, instants: Iterable[Sequence[int]]) -> None:
        """Take pairs of a uid and an instant."""
        known = self._instants = dict(self.instants())
        for uid, instant_ms in instants:
            known[uid] = max(instant_ms, known.get(uid, 0))
        self._save_worker.run(self._save_when_due)

    def save(self) -> None:
        """Save them now, because the node stops."""
        for saved in self._unsaved_standbys():
            self._save(saved)

    def _save_when_due(self, task: Task) -> Script:
        while self._unsaved_standbys():
            before = dict(self._instants)
            yield from task.sleep(SAVE_DEBOUNCE_MS)
            for saved in self._unsaved_standbys() if self._node.leads(METADATA_GROUP) else ():
                instant_ms = self._instants[saved.uid]
                if instant_ms == before.get(saved.uid) or instant_ms - saved.instant_ms >= UNSAVED_MS_MAX:
                    self._save(saved)

    def _unsaved_standbys(self) -> list[Standby]:
        records = self._node.metadata.standbys.records()
        return [each for each in records if self._instants.get(each.uid, 0) > each.instant_ms]

    def _save(self, saved: Standby) -> None:
        self._node.submit(METADATA_GROUP, changes.save_standby_instant(saved.uid, self._instants[saved.uid]))
