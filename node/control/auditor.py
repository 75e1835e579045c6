"""A node's part in the audit trail: it names the actor of each change, and logs the records."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from cluster.membership.manager import MembershipManager
from cluster.roster import Roster
from cluster.types import METADATA_GROUP
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.commands import ADMINISTRATOR, Actor, Detail
from node.broker.metadata.audit.trail import AuditLogEffect
from node.broker.metadata.audit.wording import log_line
from node.broker.metadata.changes import ChangeKind, Parts, clear_parameter, request_id_of
from node.broker.metadata.founding import FOUNDING_PARAMETER
from node.broker.queues.machine import QueueMachine
from node.control.audit_archiver import Archiver
from node.session.access.access_control import has_tag
from node.session.clients.client import ClientSession
from node.session.context import SessionContext
from node.session.control_loop import ControlLoop
from node.session.interfaces import LINK
from node.session.pending_requests import NoReply, Script, Task

RETRY_MS: Final = 1_000
UNAUDITED_COMMANDS: Final = frozenset(
    (
        *(
            ChangeKind.COUNT_CONNECTION,
            ChangeKind.JOIN_SUBSCRIBERS,
            ChangeKind.SAVE_LINK,
            ChangeKind.FORGET_LINK,
            ChangeKind.SAVE_STANDBY,
        ),
        *(ChangeKind.BEGIN_MOVE, ChangeKind.SWITCH_MOVE, ChangeKind.END_MOVE, ChangeKind.SETTLE_MOVE),
        *(ChangeKind.SKIP_UIDS, ChangeKind.DROP_TOMBSTONES, ChangeKind.DROP_ARCHIVED),
        *(ChangeKind.NOTE_DISPLACED, ChangeKind.DROP_SECTIONS),
    )
)
"""The nodes' own bookkeeping. Any other command of the metadata is audited."""


class Auditor(ControlLoop):
    """Attributes: write: takes each line for the log, and whether it is about a temporary thing without messages."""

    def __init__(
        self, context: SessionContext, membership: MembershipManager, shards: Mapping[int, QueueMachine]
    ) -> None:
        self._node = context.node
        self._requests = context.requests
        self._membership = membership
        self._archiver = Archiver(context, shards, lambda line: self.write(line, False))
        self._last_roster: Roster | None = None
        self.write: Callable[[str, bool], None] = lambda _line, _is_minor: None

    def prefix_with_actor(self, parts: Parts) -> Parts:
        """Prefix a command of the metadata with its actor: the client that waits for its reply, or else the broker."""
        if not parts or parts[-1][0] in UNAUDITED_COMMANDS:
            return parts
        return parts if parts[0][0] == ChangeKind.ACTOR else audit.actor_prefix(self._actor_of(parts)) + parts

    def _actor_of(self, parts: Parts) -> Actor:
        ends_with_author = len(parts) > 1 and parts[-1][0] == ChangeKind.SET_AUTHOR  # it has no request id
        command = parts[-2] if ends_with_author else parts[-1]
        waiter = self._requests.waiter(request_id_of(command))
        session = waiter.session if waiter is not None else None
        if not isinstance(session, ClientSession):
            return Actor(self._node.node_name)
        name = session.handshake.client_properties.get("connection_name") or session.client_id
        return Actor(
            self._node.node_name,
            session.user,
            session.peer.removesuffix(":0") if session.is_internal else session.peer,
            "link" if session.kind is LINK else session.protocol,
            name if isinstance(name, str) else "",
            ADMINISTRATOR if has_tag(session, ADMINISTRATOR) else "",
        )

    def on_audited(self, audited: AuditLogEffect) -> None:
        record = audited.record
        is_minor = "is_temporary" in record and not (record.get("messages") or "until_ms" in record)
        self.write(log_line(record, audited.text), is_minor)

    def record_in_background(self, actor: Actor, detail: Detail) -> None:
        """Record a change that must not wait for the metadata. It is lost if this process ends first."""
        self._requests.run(self._submit_record, actor, detail)

    def _submit_record(self, task: Task, actor: Actor, detail: Detail) -> Script:
        while True:
            with suppress(NoReply):
                yield from task.ask(
                    METADATA_GROUP,
                    lambda number: audit.actor_prefix(actor) + audit.record_external_change(number, detail),
                )
                return
            yield from task.sleep(RETRY_MS)

    def start_pass(self) -> None:
        """Only leaders act."""
        roster = self._membership.roster
        before, self._last_roster = self._last_roster, roster
        self._archiver.start_pass()
        if not self._node.leads(METADATA_GROUP):
            return
        self._record_founding()
        if before is not None and before.revision != roster.revision:
            self._record_member_changes(before, roster)

    def _record_founding(self) -> None:
        """Each pass tries it until the row is gone. A repetition changes no row, and so leaves no record."""
        metadata = self._node.metadata
        if (founding := metadata.parameters.get(*FOUNDING_PARAMETER)) is None:
            return
        cause = founding.value["cause"]
        if (predecessor := metadata.standbys.predecessor) is not None:
            cause += f", by a {'planned' if predecessor.is_planned else 'forced'} switch"
        prefixes = audit.actor_prefix(Actor(self._node.node_name)) + audit.detail_prefix(Detail(cause=cause))
        self._node.submit(METADATA_GROUP, prefixes + clear_parameter(0, *FOUNDING_PARAMETER))

    def _record_member_changes(self, before: Roster, roster: Roster) -> None:
        actor, causes = Actor(self._node.node_name), {each.name: each.departure for each in roster.tombstones}
        for name in before.node_names:
            if name not in roster.node_names:
                self.record_in_background(
                    actor, Detail("node", "removed", name=name, cause=causes.get(name, ""))
                )
        for name in roster.node_names:
            if name not in before.node_names:
                self.record_in_background(actor, Detail("node", "added", name=name))
