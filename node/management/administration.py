"""Administrative changes: submits a command to a Raft group, and returns once it holds on every node."""

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any

from cluster.cluster_time import TICK_MS
from cluster.membership.roster_changes import ChangeRefused
from cluster.membership.roster_requests import Change, Outcome
from cluster.roster import Roster
from cluster.types import METADATA_GROUP
from node.broker.argument_tables import check_fits_frame
from node.broker.effects import Rejection
from node.broker.events import INTERNAL_USER
from node.broker.metadata import changes
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit.commands import ADMINISTRATOR, NO_SESSION, TEXT_SIZE_MAX, Actor, Detail
from node.broker.metadata.conditions import Condition, guarded
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.policies.policy import Policy, Ranking
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import version_needed_for
from node.broker.queues import commands
from node.broker.version import Behaviour
from node.control.settings_admission import GROWTH, Verdict
from node.core import NodeCore
from node.errors import AmqpError, PreconditionFailed, ResourceError
from node.limits import REQUEST_TIMEOUT_MS
from node.management.awaiting import NO_QUORUM_TEXT, Replies, run_script
from node.management.interfaces import Caller, Command, QueueMovedError, RetiredError, UnansweredError
from node.management.links import await_stopped
from node.management.queries import Queries
from node.session.access.token_scopes import Identity
from node.session.audited_change import AuditedChange
from node.session.flow_control import charges
from node.session.pending_requests import Task
from node.session.topology.queue_creation import arguments_command, create_command
from node.system.cooperative import is_yield_due, yield_to_loop

logger = logging.getLogger(__name__)

SYNC_BATCH_MAX = 100
"""Queues whose arguments are synced in one batch; clients wait while it is applied."""
MATCHES_PER_YIELD = 1000
"""Pattern matches between two yields to the event loop."""
SUBMIT_BATCH_MAX = 500
"""Commands submitted in one batch; clients wait while it is applied."""
NO_QUEUE_UID = 0
"""No queue has this uid."""
METADATA_WAIT_S_MAX = 1.0
"""How long a request waits for this node's metadata to catch up."""
VERSION_WAIT_S_MAX = REQUEST_TIMEOUT_MS / 1000
"""How long a request waits for a new cluster to reach a behaviour version."""
ROSTER_WAIT_S_MAX = REQUEST_TIMEOUT_MS / 1000
"""How long a request waits for its change of the roster to commit."""
POLL_S = TICK_MS / 1000
NO_LEASE_TEXT = "no quorum responded, so nothing was changed"
ACCOUNTS_CHANGED_TEXT = "users or permissions have changed while this node was cut off: repeat the request"
DEFAULT_AUDIT_DETAIL = Detail("shard", "changed")
IMPORT_AUDIT_DETAIL = Detail(cause="imported definitions")

MessageCounter = Callable[[Any], int]
type ImportCommand[T] = tuple[T, Command, charges.Charge]
"""What a command of an import is about, the command, and the memory that it takes."""


class Administration:
    """Changes on behalf of callers that are no clients. Methods raise AmqpError and UnansweredError.

    `wake` makes the driver process what was submitted. With `queries`, a change waits for the owners of links.
    """

    def __init__(self, core: NodeCore, wake: Callable[[], None], queries: Queries | None = None) -> None:
        self._core, self._context = core, core.frontend.context
        self._queries = queries
        self._wake = wake
        core.loops.auditor.write = _log

    def caller(self, identity: Identity) -> Caller:
        """Add the tags to an authenticated identity."""
        user, grant, tags = identity
        if grant is not None:
            return Caller(user, grant.tags, grant)
        metadata = self._core.metadata
        record = metadata.accounts.user(user)
        return Caller(
            user,
            tuple(dict.fromkeys(record.tags + tags)) if record is not None else (),
            stale_change_count=None if self._core.lease.is_valid else metadata.accounts.change_count,
        )

    async def confirm_permissions(self, caller: Caller) -> None:
        """A node without its lease lets users in by what it knows, so that a cluster without quorum stays visible.

        They change nothing until the lease proves that their own accounts have not changed. A node that is merely
        busy also lacks its lease now and then, so changes of other users must not count.
        """
        if caller.stale_change_count is not None:
            if not await self.await_metadata(REQUEST_TIMEOUT_MS / 1000):
                raise UnansweredError(NO_LEASE_TEXT)
            changed = self._core.metadata.accounts.users_changed_since(caller.stale_change_count)
            if changed is None or caller.name in changed:
                raise UnansweredError(ACCOUNTS_CHANGED_TEXT)
        self.check_not_retired(caller)

    def check_not_retired(self, caller: Caller) -> None:
        """Raises RetiredError. A change is checked again after its commit, which the successor may have missed."""
        retirement = self._core.metadata.standbys.retirement
        if caller.is_refused_if_retired and retirement is not None:
            raise RetiredError(f"this cluster {retirement.text}: make the change there")

    async def require(self, version: Behaviour) -> None:
        """Wait until the cluster has reached a behaviour version, as a new one does once all nodes have connected.

        Raises:
            PreconditionFailed: a node runs an older release, is down, or holds the upgrade open.
        """
        core, host = self._core, self._core.host
        # Of a relayed shard whose leader has not reported, nothing is known. It must not stop all changes.
        groups = [gid for gid, handle in host.handles.items() if gid not in core.relayed or handle.leader]
        ends_s = time.monotonic() + VERSION_WAIT_S_MAX
        while not all(core.has_version(group, version) for group in groups):
            if host.upgrade.holders():
                raise PreconditionFailed(
                    "this requires the upgrade to have ended, but it is held open: run `warren upgrade finish` first"
                )
            versions = [host.options.version, *[peer.version for peer in host.peers.values() if peer.up]]
            if min(versions) < version or time.monotonic() >= ends_s:
                raise PreconditionFailed(
                    "this requires all nodes to be up and to run the newest release: retry when they do"
                )
            await asyncio.sleep(POLL_S)

    async def change(
        self, caller: Caller, text: str, command: Command, condition: Condition | None = None
    ) -> Any:
        """Commit a metadata command and return its reply. By then it has reached the queues and links that it concerns.

        Args:
            text: describes the change, for the log.
            command: builds the command for a request id; see `node.broker.metadata.changes`.
            condition: unless it holds when the command is applied, ConditionFailed is raised.
        """
        await self._admit([command])
        had_links = bool(self._core.metadata.links)
        value = await self.submit(
            caller, text, METADATA_GROUP, lambda request_id: guarded(condition, command(request_id))
        )
        _raise_if_refused(caller, text, value)
        _raise_if_paused(await self._await_propagation([value], had_links=had_links))
        return value

    async def change_together(
        self, caller: Caller, commands_by_text: Mapping[str, Command], condition: Condition | None
    ) -> None:
        """Like `change` for several commands, between which no other comes. The condition guards them all."""
        await self._admit(commands_by_text.values())
        await self.confirm_permissions(caller)
        had_links = bool(self._core.metadata.links)
        pending = Replies(self._context.requests, METADATA_GROUP, caller.name)
        for text, command in commands_by_text.items():
            pending.add(self._audit_prefix(caller, Detail(text=text)), command)
        pending.submit_as_one(condition)
        self._wake()
        replies = await pending.all()
        self.check_not_retired(caller)
        for text, reply in zip(commands_by_text, replies, strict=True):
            _raise_if_refused(caller, text, reply)
        _raise_if_paused(await self._await_propagation(replies, had_links=had_links))

    def check_room(self, growth_bytes: int) -> None:
        """Raises ResourceError if queues cannot grow by so much for new settings."""
        self._core.loops.reconciler.admission.check_room(growth_bytes)

    async def _admit(self, builders: Collection[Command]) -> None:
        """Raise for what no command can carry, or has no memory, before anybody waits for a reply."""
        try:
            parts = [part for command in builders for part in command(0)]
        except UnicodeEncodeError:
            raise PreconditionFailed("a name or a text is not valid Unicode") from None
        size_bytes = sum(map(len, parts))
        charge = charges.ADMIN_CHANGE if size_bytes <= charges.SMALL_BYTES_MAX else charges.LARGE_ADMIN_CHANGE
        await self._reserve_memory(charge.times(1, size_bytes))

    async def commit_imports[T](
        self,
        caller: Caller,
        text: str,
        imported: Iterator[ImportCommand[T]],
        count: int,
        *,
        is_growth: bool = False,
    ) -> list[tuple[T, AmqpError]]:
        """Like `change` for `count` imported definitions, in order. Returns those that were refused.

        With `is_growth`, their memory is charged. Raises ResourceError at the first that has no room.
        """
        await self.confirm_permissions(caller)
        if count:
            await self.record(caller, Detail("definitions", "imported", text=text))
        had_links = bool(self._core.metadata.links)
        prefix = self._audit_prefix(caller, IMPORT_AUDIT_DETAIL)
        refused: list[tuple[T, AmqpError]] = []
        paused_count = 0
        for start in range(0, count, SUBMIT_BATCH_MAX):
            batch = list(islice(imported, SUBMIT_BATCH_MAX))
            if is_growth:
                done = f"; {start} of {count} changes are made, repeat the request for the rest"
                size_bytes = sum([charge.size_bytes for _, _, charge in batch])
                await self._reserve_memory(
                    charges.Charge(charges.QUEUE.what, charges.QUEUE.need, size_bytes), done if start else ""
                )
            pending = Replies(self._context.requests, METADATA_GROUP, caller.name)
            for _, command, _ in batch:
                pending.add(prefix, command)
                if is_yield_due():  # a command with large arguments takes milliseconds
                    await yield_to_loop()
            pending.submit()
            self._wake()
            replies = await pending.all()
            self.check_not_retired(caller)
            refused += [
                (each[0], reply)
                for each, reply in zip(batch, replies, strict=True)
                if isinstance(reply, AmqpError)
            ]
            # Now, because later queues begin with these policies.
            paused_count += await self._await_propagation(replies, had_links=False)
        await self._await_propagation((), had_links=had_links)
        if caller.address and not refused:  # an import at the start has nobody to tell, and must not fail
            _raise_if_paused(paused_count)
        return refused

    async def _await_propagation(self, replies: Sequence[object], *, had_links: bool) -> int:
        """Wait until committed changes have reached the queues and the links. Returns how many queues had no room.

        Parameters, policies, permissions and vhosts all decide which links run, so any change may have stopped one.
        """
        paused_count = await self._apply_policies(
            [policy for reply in replies if isinstance(reply, PolicyChanged) for policy in reply.policies]
        )
        if had_links and self._queries is not None:
            await await_stopped(self._queries, self._core.host.groups[METADATA_GROUP].applied)
        return paused_count

    async def _reserve_memory(self, charge: charges.Charge, note: str = "") -> None:
        """Raises ResourceError if the memory guard refuses the charge."""
        if refusal := await self.run(self._context.memory.admit, charge):
            raise ResourceError(f"{refusal}{note}")

    async def admit_stream_name(self, record: QueueRecord, name: bytes) -> None:
        await self.run(self._context.stream_names.admit, record, name)

    async def change_queue(
        self,
        caller: Caller,
        vhost: str,
        queue: str,
        arguments: Mapping[str, Any],
        condition: Condition | None = None,
    ) -> None:
        """Change arguments of a live queue; in effect on return. None restores an argument's declared value."""
        await self.require(version_needed_for(arguments))
        check_fits_frame(arguments)
        change = f"queue {queue!r} in vhost {vhost!r}: {dict(arguments)}"
        record = await self.change(
            caller,
            change,
            lambda request_id: changes.change_queue(request_id, vhost, queue, arguments),
            condition,
        )
        assert isinstance(record, QueueRecord), "the metadata group's reply"
        _raise_if_paused(await self._sync_arguments((record,)))

    async def _apply_policies(self, changed: Sequence[Policy]) -> int:
        """Like `_sync_arguments`, for the queues that these policies match."""
        by_vhost: dict[str, list[Policy]] = {}
        for policy in changed:
            by_vhost.setdefault(policy.vhost, []).append(policy)
        paused_count = 0
        for vhost, policies in by_vhost.items():
            ranking, at_once = Ranking(policies), max(1, MATCHES_PER_YIELD // len(policies))
            matched: list[QueueRecord] = []
            for number, record in enumerate(list(self._core.metadata.topology.queues(vhost)), 1):
                if ranking.first_applying(record.type, record.name):
                    matched.append(record)
                if len(matched) >= SYNC_BATCH_MAX:
                    paused_count += await self._sync_arguments(matched)
                    matched = []
                elif number % at_once == 0:
                    await yield_to_loop()
            paused_count += await self._sync_arguments(matched)
        return paused_count

    async def _sync_arguments(self, records: Sequence[QueueRecord]) -> int:
        """Sync the effective arguments of queues to their shards. Returns how many had no room for them.

        A shard that lacks a queue creates it now: another node's creation, with older arguments, may be on its way.
        """
        admitted = [record for record in records if await self._admit_settings(record.uid)]
        await self.await_moves([record.uid for record in admitted])
        by_group: dict[int, list[int]] = {}
        for record in admitted:
            current = self._core.metadata.topology.queue_by_uid(record.uid) or record
            by_group.setdefault(current.group, []).append(record.uid)
        await asyncio.gather(*[self._sync_group(group, uids) for group, uids in by_group.items()])
        return len(records) - len(admitted)

    async def _admit_settings(self, uid: int) -> bool:
        """False: there is no room, so the queue is left to the reconciler."""
        while (record := self._core.metadata.topology.queue_by_uid(uid)) is not None:
            if (verdict := self._core.loops.reconciler.admission.admit(record)) is not Verdict.UNMEASURED:
                return verdict is Verdict.ADMITTED
            await self.run(lambda task: task.sleep(TICK_MS))
        return True

    async def _sync_group(self, group: int, uids: Sequence[int]) -> None:
        metadata = self._core.metadata
        existing = [record for uid in uids if (record := metadata.topology.queue_by_uid(uid)) is not None]
        if existing:
            *others, last = [record.uid for record in existing]
            parts = [part for record in existing for part in self._create_if_new(record)]
            parts += [part for uid in others for part in arguments_command(metadata, uid, 0)]
            # One reply is enough: a group applies its commands in order.
            await self._request(
                group, lambda request_id: (*parts, *arguments_command(metadata, last, request_id))
            )

    def _create_if_new(self, record: QueueRecord) -> commands.Parts:
        core = self._core
        is_deleted = core.metadata.topology.queue_by_uid(record.uid) is None
        is_new = not (is_deleted or core.knows_queue(record.group, record.uid))
        return create_command(core.metadata, record) if is_new else ()

    async def submit(
        self,
        caller: Caller,
        change: str,
        group: int,
        command: Command,
        *,
        subject: Detail = DEFAULT_AUDIT_DETAIL,
        count: MessageCounter | None = None,
        queue: QueueRecord | None = None,
    ) -> object:
        """Commit a command in any group, and return its reply once the audit trail has the change.

        Args:
            change: describes it in words.
            subject: what the command does to what. The metadata sees that by itself, if it changes audited rows.
            count: tells from the reply how many messages the command has affected.
            queue: the one that the command names; see `check_not_moved`.
        """
        await self.confirm_permissions(caller)
        if queue is not None:
            self.check_not_moved(queue)

        def count_affected(reply: object) -> int | None:
            if isinstance(reply, Rejection) or reply is False:
                return None
            return count(reply) if count else subject.messages

        def change_and_record(task: Task) -> Generator[None, Any, object]:
            actor = audit.actor_prefix(self._actor(caller))
            with AuditedChange(self._core, subject._replace(text=change), actor) as audited:
                yield from audited.announce(task)
                if queue is not None:
                    self.check_not_moved(queue)
                return (
                    yield from task.shield(audited.make, group, command, count_affected, has_deadline=True)
                )

        if group == METADATA_GROUP and subject is DEFAULT_AUDIT_DETAIL:
            reply = await self._request_as(caller, Detail(text=change), command)
        else:
            reply = await self.run(change_and_record, user=caller.name)
        self.check_not_retired(caller)
        return reply

    async def record(self, caller: Caller, detail: Detail) -> None:
        """Enter a change into the audit trail that no command has made."""
        await self._request_as(caller, detail, _no_op)

    def audit_eventually(self, caller: Caller, detail: Detail) -> None:
        """`record`, for a request that must not wait for a quorum."""
        self._core.loops.auditor.record_in_background(self._actor(caller), detail)
        self._wake()

    def _actor(self, caller: Caller) -> Actor:
        protocol, tag = "HTTP API" if caller.address else "", ADMINISTRATOR * (ADMINISTRATOR in caller.tags)
        return Actor(self._core.node_name, caller.name, caller.address, protocol, tag=tag)

    def _audit_prefix(self, caller: Caller, detail: Detail) -> changes.Parts:
        return audit.actor_prefix(self._actor(caller)) + audit.detail_prefix(detail)

    def _request_as(self, caller: Caller, detail: Detail, command: Command) -> asyncio.Future[object]:
        prefix = self._audit_prefix(caller, detail)
        return self._request(METADATA_GROUP, lambda request_id: prefix + command(request_id), caller.name)

    async def submit_to_queue(
        self,
        caller: Caller,
        change: str,
        record: QueueRecord,
        command: Command,
        *,
        action: str = "changed",
        count: MessageCounter | None = None,
    ) -> object:
        """Like `submit`. A shard learns of a queue on its first use, so the queue may have to be created there."""
        subject = Detail("queue", action, record.vhost, record.name)
        return await self.submit(
            caller,
            change,
            record.group,
            lambda request_id: self._create_if_new(record) + command(request_id),
            subject=subject,
            count=count,
            queue=record,
        )

    async def submit_to_queues(
        self,
        caller: Caller,
        detail: Detail,
        uids: Sequence[int],
        command: Callable[..., commands.Parts],
        *,
        at_once: int,
    ) -> list[object]:
        """Commit `command(request_id, uid)` for each queue that still exists, and return the replies.

        One audit record stands for all. It comes first, because the request may fail halfway.
        A command whose reply is bytes has more to do, and is sent again with these as `resume`.
        """

        async def finish(uid: int) -> object:
            own = partial(command, uid=uid)
            while (record := await self.queue_after_cutover(uid)) is not None:
                if not isinstance(reply := await self._request(record.group, own, caller.name), bytes):
                    return reply
                own = partial(command, uid=uid, resume=reply)
            return Rejection.NO_QUEUE

        await self.confirm_permissions(caller)
        await self.record(caller, detail)
        replies: list[object] = []
        for start in range(0, len(uids), at_once):
            replies += await asyncio.gather(*map(finish, uids[start : start + at_once]))
            self.check_not_retired(caller)
        return replies

    async def read(self, group: int, command: Command) -> object:
        """Like `submit`, for a command that changes nothing, and so is not audited."""
        return await self._request(group, command)

    def send(self, command: commands.Parts) -> None:
        """Submit a change that the configuration asks for, without waiting. It commits once there is a quorum."""
        self._core.submit(METADATA_GROUP, audit.detail_prefix(Detail(cause="the configuration")) + command)
        self._wake()

    async def await_metadata(self, timeout_s: float = METADATA_WAIT_S_MAX) -> bool:
        """Wait until this node has its lease, and follows the metadata closely. False: the time is over."""
        try:
            async with asyncio.timeout(timeout_s):
                await self.run(self._context.metadata_sync.await_current)
        except TimeoutError:
            return False
        return True

    async def read_barrier(self) -> bool:
        """Like `catch_up`, but it writes nothing, and returns False soon if no quorum responds."""
        self._context.metadata_sync.need()  # a lazy follower would get what it lacks with a heartbeat
        return await self._try_read_barrier(METADATA_GROUP, self._core.barrier)

    async def queue_barrier(self, record: QueueRecord) -> None:
        """The same for the local replica of a queue's shard, if there is one."""
        if record.group in self._core.shards:
            await self._try_read_barrier(
                record.group, partial(self._core.query_queue, record.group, record.uid)
            )

    async def shard_barrier(self, group: int) -> bool:
        """The same for the local replica of a shard. Also False if there is none."""
        core = self._core
        ask = partial(core.query_queue, group, NO_QUEUE_UID)
        return group in core.shards and await self._try_read_barrier(group, ask) and group in core.shards

    async def _try_read_barrier(self, group: int, send: Callable[[int], None]) -> bool:
        host = self._core.host
        if host.membership.member is None or not host.health.availability.has_majority:
            return False
        try:
            await asyncio.wait_for(self._ask(group, send), METADATA_WAIT_S_MAX)
        except TimeoutError, UnansweredError:
            return False
        return True

    async def change_roster(self, caller: Caller, text: str, change: Change) -> Roster:
        """Commit a change of the members, and return a roster that has it. Also raises ChangeRefused."""
        host = self._core.host
        if not host.health.availability.has_majority:
            raise UnansweredError(
                "this node reaches no majority, so nothing was changed: see `warren status`"
            )
        await self.confirm_permissions(caller)
        await self.catch_up()  # an old roster may seem to have the change already
        if change(host.roster) == host.roster:
            return host.roster
        done: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        request = host.membership.requests.submit(change, done.set_result)
        try:
            await asyncio.wait([done], timeout=ROSTER_WAIT_S_MAX)
        finally:
            host.membership.requests.cancel(request)
        if not done.done():
            raise UnansweredError(NO_QUORUM_TEXT)
        if isinstance(outcome := done.result(), ChangeRefused):
            raise outcome
        await self.record(caller, Detail("cluster", "changed", text=text))
        return outcome

    async def catch_up(self) -> None:
        """Wait until this node has applied all metadata committed so far."""
        await self._request(METADATA_GROUP, _no_op)

    async def catch_up_eventually(self) -> None:
        """`catch_up`, however long a majority of the nodes takes to respond."""
        while True:
            with suppress(UnansweredError):
                return await self.catch_up()

    async def await_moves(self, uids: Collection[int]) -> None:
        """Wait while one of these queues moves between shards. Look its record up afterwards."""
        while self._core.frontend.moves.is_any_moving(uids):
            await self.run(lambda task: task.wait(self._core.frontend.moves.ended, has_deadline=True))

    async def queue_after_cutover(self, uid: int) -> QueueRecord | None:
        """Its record once it is in no cutover. None: it is deleted."""
        await self.await_moves([uid])
        return self._core.metadata.topology.queue_by_uid(uid)

    def check_not_moved(self, record: QueueRecord) -> None:
        """Raises QueueMovedError unless the shard of a settled record still serves the queue.

        No queue is sealed before this node has agreed. So all that was read until now is right, and a command that is
        submitted now comes in time.
        """
        present = self._core.metadata.topology.queue_by_uid(record.uid) or record
        if present.group != record.group or self._core.frontend.moves.is_moving(record.uid):
            raise QueueMovedError(f"queue '{record.name}' is switching to another shard: repeat the request")

    async def query_queue(self, record: QueueRecord) -> object:
        """Wait until this node has applied all earlier operations on a queue; returns the queue's state."""
        return await self._ask(record.group, partial(self._core.query_queue, record.group, record.uid))

    def _request(self, group: int, command: Command, user: str = INTERNAL_USER) -> asyncio.Future[object]:
        return self._ask(group, lambda request_id: self._core.submit(group, command(request_id)), user)

    def _ask(
        self, group: int, send: Callable[[int], None], user: str = INTERNAL_USER
    ) -> asyncio.Future[object]:
        """The reply to the request whose id `send` gets. Events name `user` as their actor."""

        def ask(task: Task) -> Generator[None, Any, object]:
            send(task.request(group, has_deadline=True))
            return (yield)

        return self.run(ask, user=user)

    def run[*Args, T](
        self,
        script: Callable[[Task, *Args], Generator[None, Any, T]],
        *args: *Args,
        user: str = INTERNAL_USER,
    ) -> asyncio.Future[T]:
        """`run_script`, for one that may submit commands."""
        result = run_script(self._context.requests, script, *args, user=user)
        if not result.done():
            self._wake()
        return result


def _raise_if_refused(caller: Caller, text: str, reply: object) -> None:
    if isinstance(reply, AmqpError):
        logger.info("user %r was refused a change: %s: %s", caller.name, text[:TEXT_SIZE_MAX], reply.text)
        raise reply


def _raise_if_paused(count: int) -> None:
    if count:
        raise ResourceError(
            f"low on memory: the change is stored, but {count:,} of its queues keep their settings until there is "
            f"room; {GROWTH.remedy}, or give the nodes more memory"
        )


def _no_op(request_id: int) -> changes.Parts:
    return changes.close_session(request_id, NO_SESSION)


def _log(line: str, is_minor: bool) -> None:
    logger.log(logging.DEBUG if is_minor else logging.INFO, "%s", line)
