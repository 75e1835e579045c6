"""Carries out what administrators ask: makes a command for a group, and answers when this node has applied it."""

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import check_unframed
from node.broker.events import INTERNAL_USER
from node.broker.metadata import changes
from node.broker.metadata.effects import PolicyChanged
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.version import Behaviour
from node.core import NodeCore
from node.errors import AmqpError, PreconditionFailed
from node.management.ports import Caller, UnansweredError
from node.session.queue_creation import arguments_command
from node.session.token_scopes import Identity
from node.system.cooperative import yield_if_due, yield_to_loop

logger = logging.getLogger(__name__)

FOLLOWING_MAX = 100
"""Queues that are told of new arguments at once: clients wait while the nodes carry that out."""
MATCHED_MAX = 1000
"""Names of queues that are compared with patterns before clients have their turn."""
TOGETHER_MAX = 200
"""Commands that are submitted together: clients wait while the node applies them."""
LOGGED_MAX = 500
"""Characters of a change that the log names; an argument may have a megabyte."""
CURRENT_S_MAX = 1.0
"""So long a request waits until this node knows what the others know."""
VERSION_S_MAX = 10.0
"""So long a request waits for the first meeting of all nodes."""
POLL_S = 0.05
NO_SESSION = 0
"""No session has this number, so to close it changes nothing. Its answer shows that all earlier commands are done."""


class Administration:
    """The way to the groups for whoever is no AMQP client; see `node.management.ports.AdminPort`.

    Args:
        core: of this node.
        wake: lets the driver carry out what was submitted.
    """

    def __init__(self, core: NodeCore, wake: Callable[[], None]) -> None:
        self._core = core
        self._wake = wake

    def caller(self, identity: Identity) -> Caller:
        """The user whose password or token was right."""
        user, grant = identity
        if grant is not None:
            return Caller(user, grant.tags, grant)
        record = self._core.metadata.accounts.user(user)
        return Caller(user, record.tags if record is not None else ())

    async def require(self, version: Behaviour) -> None:
        """Wait until the cluster has come to a version. A new cluster does so as soon as all its nodes have met.

        Raises:
            PreconditionFailed: a node runs an older release, or one is not up.
        """
        core, host = self._core, self._core.host
        groups = (METADATA_GROUP, *core.shards)
        ends_s = time.monotonic() + VERSION_S_MAX
        while not all(core.has_version(group, version) for group in groups):
            known = [host.options.version, *[peer.version for peer in host.peers.values() if peer.up]]
            if min(known) < version or time.monotonic() >= ends_s:
                raise PreconditionFailed(
                    "this needs all nodes to be up, and to run the newest release: repeat it when they do"
                )
            await asyncio.sleep(POLL_S)

    async def change(self, caller: Caller, text: str, command: Callable[[int], commands.Parts]) -> Any:
        """Have the metadata group carry out a command, and return its reply, or raise it if it is an AmqpError.

        A policy is in force for the queues that there are when this returns.
        """
        try:
            command(0)  # raises for what no command can carry, before anybody waits for a reply
        except UnicodeEncodeError:
            raise PreconditionFailed("a name or a text is not valid Unicode") from None
        value = await self.submit(caller, text, METADATA_GROUP, command)
        if isinstance(value, AmqpError):
            raise value
        if isinstance(value, PolicyChanged):
            await self._follow(value.policies)
        return value

    async def change_all(
        self, caller: Caller, text: str, wanted: Sequence[Callable[[int], commands.Parts]]
    ) -> list[Any]:
        """Have the metadata group carry out many commands in their order; an AmqpError among the replies is not raised.

        Policies are in force when this returns.
        """
        logger.info("user %r asks for a change: %s", caller.name, text[:LOGGED_MAX])
        replies: list[Any] = []
        for start in range(0, len(wanted), TOGETHER_MAX):
            answers = []
            for command in wanted[start : start + TOGETHER_MAX]:
                answers.append(self._ask(METADATA_GROUP, command, caller.name))
                await (
                    yield_if_due()
                )  # a command with large arguments takes milliseconds to make, and to apply
            replies += await asyncio.gather(*answers)
        await self._follow(
            [policy for reply in replies if isinstance(reply, PolicyChanged) for policy in reply.policies]
        )
        return replies

    async def change_queue(
        self, caller: Caller, vhost: str, queue: str, arguments: Mapping[str, Any]
    ) -> None:
        """Change arguments of a queue while it runs; they are in force when this returns."""
        await self.require(Behaviour.RELEASE_0_3)
        check_unframed(arguments)
        change = f"queue {queue!r} in vhost {vhost!r}: {dict(arguments)}"
        record = await self.change(
            caller, change, lambda request_id: changes.change_queue(request_id, vhost, queue, arguments)
        )
        assert isinstance(record, QueueRecord), "what the topology replies"
        await self._bring((record,))

    async def _follow(self, changed: Sequence[Policy]) -> None:
        """Have the queues of policies that have changed follow what is in force for them now."""
        by_vhost: dict[str, list[Policy]] = {}
        for policy in changed:
            by_vhost.setdefault(policy.vhost, []).append(policy)
        for vhost, policies in by_vhost.items():
            at_once = max(1, MATCHED_MAX // len(policies))
            behind: list[QueueRecord] = []
            for number, record in enumerate(list(self._core.metadata.topology.queues(vhost)), 1):
                if any(policy.applies_to(record.type, record.name) for policy in policies):
                    behind.append(record)
                if len(behind) >= FOLLOWING_MAX:
                    await self._bring(behind)
                    behind = []
                elif number % at_once == 0:
                    await yield_to_loop()
            await self._bring(behind)

    async def _bring(self, records: Sequence[QueueRecord]) -> None:
        """Have queues follow what is in force for them now.

        If nobody has used a queue yet, its group does not know it, and will hear of the change with the queue.
        """
        by_group: dict[int, list[int]] = {}
        for record in records:
            by_group.setdefault(record.group, []).append(record.uid)
        await asyncio.gather(*[self._bring_to(group, uids) for group, uids in by_group.items()])

    async def _bring_to(self, group: int, uids: Sequence[int]) -> None:
        metadata = self._core.metadata
        there = [uid for uid in uids if metadata.topology.queue_by_uid(uid) is not None]
        if there:
            *others, last = there
            parts = [part for uid in others for part in arguments_command(metadata, uid, 0)]
            # One answer is enough: a group carries out its commands in their order.
            await self._ask(
                group, lambda request_id: (*parts, *arguments_command(metadata, last, request_id))
            )

    async def submit(
        self, caller: Caller, change: str, group: int, command: Callable[[int], commands.Parts]
    ) -> object:
        """Have a group carry out a command, and return its reply.

        Args:
            caller: stands in the log.
            change: stands there too, in words.
            group: where the command belongs.
            command: makes the command with the ticket that it is given.

        Raises:
            UnansweredError
        """
        logger.info("user %r asks for a change: %s", caller.name, change[:LOGGED_MAX])
        return await self._ask(group, command, caller.name)

    def send(self, command: commands.Parts) -> None:
        """Have the metadata group carry out a command whose reply nobody needs, as soon as there is a majority."""
        self._core.submit(METADATA_GROUP, command)
        self._wake()

    async def await_metadata(self) -> None:
        """Wait until this node knows the metadata that was current when this was called.

        Without a majority, it goes on after `CURRENT_S_MAX`, because then people want to look at the cluster, too.
        """
        current, sync = asyncio.Event(), self._core.frontend.metadata_sync
        sync.wait(current, current.set)
        if not current.is_set():
            self._wake()
            with suppress(TimeoutError):
                await asyncio.wait_for(current.wait(), CURRENT_S_MAX)
            sync.cancel(current)

    async def catch_up(self) -> None:
        """Wait until this node knows all metadata that was committed before. Raises UnansweredError."""
        await self._ask(METADATA_GROUP, lambda request_id: changes.close_session(request_id, NO_SESSION))

    async def query_queue(self, record: QueueRecord) -> object:
        """Wait until this node knows what its group has done with a queue; returns how the queue is."""
        answer = _Answer()
        self._core.frontend.query_queue(answer, record.group, record.uid)
        self._wake()
        return await answer.future

    def _ask(
        self, group: int, command: Callable[[int], commands.Parts], user: str = INTERNAL_USER
    ) -> asyncio.Future[object]:
        answer = _Answer()
        self._core.frontend.submit_request(answer, group, command, user)
        self._wake()
        return answer.future


class _Answer:
    """Waits for a reply in place of a client; see `node.session.pending_requests.Waiter`."""

    session = None

    def __init__(self) -> None:
        self.future: asyncio.Future[object] = asyncio.get_running_loop().create_future()

    def answered(self, value: object) -> None:
        if not self.future.done():  # else who asked has gone
            self.future.set_result(value)

    def expired(self) -> None:
        self._fail("no majority of the nodes that have it answers; the change may still happen")

    def abandoned(self) -> None:
        self._fail("this node was cut off from the others; look whether the change has happened")

    def _fail(self, reason: str) -> None:
        if not self.future.done():
            self.future.set_exception(UnansweredError(reason))
