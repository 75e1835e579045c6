"""A change in a shard that cannot lack its audit record, although the two are in different logs.

The metadata first gets the intent (node/broker/metadata/audit/trail.py), then the shard its command, and then the
record replaces the intent.
"""

from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Self

from cluster.types import METADATA_GROUP
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.commands import Detail
from node.broker.metadata.changes import Parts
from node.session.interfaces import NodeInterface
from node.session.pending_requests import NoReply, Script, Task


class AuditedChange:
    """Call `announce` and then `make` in a `with` block, which withdraws the intent if it is left between them.

    Args:
        actor: its prefix. Without one, the actor is the client whose script this is.
    """

    def __init__(self, node: NodeInterface, detail: Detail, actor: Parts = ()) -> None:
        self._node = node
        self._detail = detail
        self._actor = actor
        self._intent = 0  # its number, from `announce` until `make`

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self._end_intent(self._intent, is_in_doubt=False)

    def announce(self, task: Task) -> Script:
        """It waits, so a queue may have moved afterwards. If the request times out here, nothing is changed."""
        self._intent = self._node.next_id()
        command = audit.note_intent(
            task.request(METADATA_GROUP, has_deadline=True), self._intent, self._detail
        )
        self._node.submit(METADATA_GROUP, self._actor + command)
        yield

    def make(
        self, task: Task, group: int, command: Callable[[int], Parts], count: Callable[[Any], int | None]
    ) -> Generator[None, Any, Any]:
        """Return the group's reply. Run it by `Task.shield`: the command may be applied after the request's timeout.

        Args:
            count: tells from the reply how many messages were affected, or `NO_COUNT`. None: nothing has changed.
        """
        intent, self._intent = self._intent, 0
        try:
            reply = yield from task.ask(group, command)
        except NoReply:
            self._end_intent(intent, is_in_doubt=True)
            raise
        if (messages := count(reply)) is None:
            self._end_intent(intent, is_in_doubt=False)
            return reply
        record = partial(
            audit.record_external_change, detail=self._detail._replace(messages=messages), intent=intent
        )
        yield from task.ask(METADATA_GROUP, lambda number: self._actor + record(number))
        return reply

    def _end_intent(self, intent: int, *, is_in_doubt: bool) -> None:
        if intent:
            self._node.submit(METADATA_GROUP, audit.end_intent(0, intent, is_in_doubt=is_in_doubt))
