"""Removes what a deleted link has left at its source, such as its buffer; and a changed link at its old source.

Only the deletion of a parameter deletes a buffer with its messages. After any other change, such as of a policy, the
buffer is noted as a former source, and drained (notes.py).

Only memory has the link by then. Its owner tries a few times. Every other node remembers it for the time of a failover,
in case there was no owner.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cluster.backoff import Backoff
from cluster.timeouts import FAILOVER_MS_MAX
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.records import LinkProgress
from node.links.catalog import DesiredLink, LinkId
from node.links.checkpointer import resume_point_in
from node.links.instance import Instance, LinkEnvironment, Report
from node.links.interfaces import StopReason
from node.links.notes import save_former_source
from node.links.permissions import authors_refusal

ATTEMPTS_MAX: Final = 6
RETRY_BACKOFF_MS: Final = (2_000, 32_000)
ORPHAN_RETENTION_MS: Final = 3 * FAILOVER_MS_MAX
CONCURRENT_CLEANUPS_MAX: Final = 20


@dataclass(slots=True, eq=False)
class _Leftover:
    """`is_fresh`: this node was the owner and has made no attempt, so no other link has had time to take its place."""

    desired: DesiredLink
    since_ms: int
    is_fresh: bool
    instance: Instance | None
    attempts: int = 0
    backoff: Backoff = field(default_factory=lambda: Backoff(*RETRY_BACKOFF_MS))


class Leftovers:
    """`links` are those that should exist, live. `owns` tells whether this node is the owner of a link now."""

    def __init__(
        self, node: LinkEnvironment, links: Mapping[LinkId, DesiredLink], owns: Callable[[DesiredLink], bool]
    ) -> None:
        self._node = node
        self._links = links
        self._owns = owns
        self._leftovers: dict[_Leftover, None] = {}

    def __bool__(self) -> bool:
        return bool(self._leftovers)

    def add(self, desired: DesiredLink, instance: Instance | None) -> None:
        """`instance` still runs the link. It is ticked here from now on."""
        if instance is not None:
            is_drained = self._origin_to_drain(desired) is not None
            instance.stop(StopReason.HANDED_OVER if is_drained else StopReason.DELETED)
        self._leftovers[_Leftover(desired, self._node.core.now_ms(), self._owns(desired), instance)] = None

    def instances(self) -> list[Instance]:
        return [each.instance for each in self._leftovers if each.instance is not None]

    def busy(self) -> set[LinkId]:
        """The links whose successors must wait, which is for the first attempt only."""
        return {each.desired.id for each in self._leftovers if each.is_fresh}

    def tick(self, now_ms: int) -> None:
        active = sum([each.instance is not None for each in self._leftovers])
        for each in list(self._leftovers):
            if (instance := each.instance) is not None:
                instance.tick(now_ms)
                if instance.is_over:
                    self._on_attempt_ended(each, instance, now_ms)
                elif not each.is_fresh and self._is_recreated(each.desired):
                    instance.abort()
            elif not (each.is_fresh or each.attempts or self._owns(each.desired)):
                if now_ms > each.since_ms + ORPHAN_RETENTION_MS:
                    del self._leftovers[each]
            elif active < CONCURRENT_CLEANUPS_MAX and each.backoff.is_due(now_ms):
                active += 1
                self._begin_cleanup(each)

    def abort(self) -> None:
        for each in self._leftovers:
            if each.instance is not None:
                each.instance.abort()
        self._leftovers.clear()

    def _begin_cleanup(self, leftover: _Leftover) -> None:
        if (origin := self._origin_to_drain(leftover.desired)) is not None:
            self._note_former_source(leftover.desired, origin)
            del self._leftovers[leftover]
        elif leftover.is_fresh or not self._may_be_in_use(leftover.desired):
            leftover.instance = Instance(self._node, leftover.desired, is_cleanup=True)
        else:
            del self._leftovers[leftover]

    def _origin_to_drain(self, old: DesiredLink) -> Any:
        """None: it has no buffer, its parameter is deleted, or its authors may no longer read what waits there."""
        assert old.record is not None
        assert old.spec is not None
        metadata = self._node.core.metadata
        record = metadata.links.get(*old.id[:3])
        if record is None or record.key != old.record.key or authors_refusal(metadata, old.spec.authors):
            return None
        return next((each.origin for each in old.spec.buffers), None)

    def _note_former_source(self, old: DesiredLink, origin: Any) -> None:
        """The drain of a stream goes on from the offset of the link."""
        assert old.record is not None
        core, record = self._node.core, old.record
        drain = old.id._replace(name=f"{old.id.name} (former source {record.revision + 1})")
        command = save_former_source(record, drain.name, origin)
        checkpoint = core.metadata.links.progress(old.id[:3], old.id.type_and_name).checkpoint
        if resume_point_in(checkpoint) is not None and drain not in self._links:
            progress = LinkProgress(checkpoint=checkpoint)
            command += changes.save_link_progress(0, record, drain.type_and_name, progress)
        if old.id not in self._links:
            command += changes.forget_link_progress(record, old.id.type_and_name)
        core.submit(METADATA_GROUP, command)

    def _on_attempt_ended(self, leftover: _Leftover, instance: Instance, now_ms: int) -> None:
        leftover.instance = None
        if instance.stop_reason is not StopReason.DELETED:  # it was stopping already
            return
        desired, reason, core = leftover.desired, instance.status.reason, self._node.core
        assert desired.record is not None
        assert desired.spec is not None
        leftover.is_fresh = False
        leftover.attempts += 1
        leftover.backoff.start(now_ms)
        if reason and leftover.attempts < ATTEMPTS_MAX and not self._may_be_in_use(desired):
            return
        del self._leftovers[leftover]
        if reason:
            text = f"{desired.id} could not clean up at {desired.spec.source}, so check what it has left: {reason}"
            self._node.report(Report(text, is_warning=True))
        if desired.id not in self._links and core.metadata.links.get(*desired.id[:3]) is not None:
            core.submit(
                METADATA_GROUP, changes.forget_link_progress(desired.record, desired.id.type_and_name)
            )

    def _is_recreated(self, old: DesiredLink) -> bool:
        new = self._links.get(old.id)
        return bool(new and new.spec and old.spec and new.spec.places & old.spec.places)

    def _may_be_in_use(self, old: DesiredLink) -> bool:
        """The new source of a changed link may be the old one, under another address."""
        assert old.spec is not None
        key, places = old.spec.key, old.spec.places
        return any(
            each.spec and (each.spec.key == key or each.spec.places & places) for each in self._links.values()
        )


def needs_cleanup(old: DesiredLink, new: DesiredLink | None, links: Iterable[DesiredLink]) -> bool:
    """Whether a change calls for a clean-up. A link that has never run must not touch what may be another broker's."""
    if old.record is None or old.spec is None or not old.record.has_run:
        return False
    if old.spec.is_drain and any(each.spec and each.spec.places & old.spec.places for each in links):
        return False
    if new is None or new.spec is None:
        return new is None
    return new.spec.key != old.spec.key or (
        bool(old.spec.places) and old.spec.places.isdisjoint(new.spec.places)
    )
