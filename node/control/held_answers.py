"""The answer to a change of the metadata waits until no node can act on the older state.

All replies of the metadata pass here, so the rule holds for every protocol, the HTTP API and links. The machine says
which entry a reply depends on, and cluster/membership/invalidations.py settles it.
"""

from cluster.membership.invalidations import Invalidations
from node.broker.effects import Reply
from node.broker.metadata.machine import MetadataMachine

RELEASE_BATCH_MAX = 256
"""Replies that go on at a time. Each resumes a client's script."""


class HeldAnswers:
    """Attributes: is_due: `take_settled` has something to do."""

    def __init__(self, metadata: MetadataMachine, invalidations: Invalidations) -> None:
        self._metadata = metadata
        self._invalidations = invalidations
        self._held_replies: list[tuple[int, Reply]] = []
        self._released_replies: list[Reply] = []
        self._highest_held_index = 0  # the highest index of those that are new
        self.is_due = self._has_backlog = False

    def hold_replies(self, effects: list[object]) -> list[object]:
        """Return the effects of the metadata, without the replies that must wait."""
        dependencies = self._metadata.dependencies
        if not dependencies:
            return effects
        return [
            effect
            for effect in effects
            if type(effect) is not Reply or not self._hold(effect, dependencies.pop(effect.request_id, 0))
        ]

    def hold_request(self, request_id: int, index: int) -> None:
        """Answer a request that has no command, once an entry is settled."""
        if not self._hold(Reply(request_id, None), index):
            self._released_replies.append(Reply(request_id, None))
            self.is_due = True

    def _hold(self, reply: Reply, index: int) -> bool:
        if self._invalidations.is_settled(index) and not (index and self._has_backlog):
            return False
        self._held_replies.append((index, reply))
        self._highest_held_index, self.is_due = max(self._highest_held_index, index), True
        return True

    def take_settled(self, applied: int) -> list[Reply]:
        """Return the replies that may go on. All new ones that may not share one invalidation.

        That waits until this node has `applied` all of their entry.
        """
        if not self._invalidations.is_settled(index := min(self._highest_held_index, applied)):
            self._invalidations.request(index)
        settled = self._invalidations.settled
        replies = self._released_replies + [reply for index, reply in self._held_replies if index <= settled]
        self._held_replies = [each for each in self._held_replies if each[0] > settled]
        self._released_replies = replies[RELEASE_BATCH_MAX:]
        self._has_backlog = bool(self._released_replies)
        if self._highest_held_index <= applied:
            self._highest_held_index = 0
        self.is_due = self._has_backlog or self._highest_held_index > 0
        return replies[:RELEASE_BATCH_MAX]
