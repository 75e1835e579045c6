"""One request as a resource sees it: who asks, for what, and the node that can do it."""

import asyncio
import datetime as dt
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from node.broker.metadata.changes import Parts
from node.broker.version import Behaviour
from node.core import NodeCore
from node.limits import HANDSHAKE_TIMEOUT_MS
from node.management.api import errors
from node.management.api.internal_client import InternalClient
from node.management.api.parsing.models import Model
from node.management.ports import AdminPort, Caller, StatusSource, UnansweredError
from node.management.stats.cluster import ClusterStats

M = TypeVar("M", bound=Model)
NO_JSON = object()
ANSWER_S_MAX = 15.0
"""The node gives up a question to a group earlier than that."""
OPEN_S_MAX = HANDSHAKE_TIMEOUT_MS / 1000 - 1
"""After the timeout the node would end the connection, and not say why."""


class Tag(Enum):
    """What a user must be. Each member names the tags that include it, and what others are told."""

    MANAGEMENT = (
        frozenset({"management", "policymaker", "monitoring", "administrator"}),
        "Not management user",
    )
    POLICYMAKER = (frozenset({"policymaker", "administrator"}), "User not authorised to access object")
    MONITORING = (frozenset({"monitoring", "administrator"}), "Not monitor user")
    ADMINISTRATOR = (frozenset({"administrator"}), "Not administrator user")

    def __init__(self, holders: frozenset[str], refusal: str) -> None:
        self.holders = holders
        self.refusal = refusal


class OpenPort(NamedTuple):
    """Where a node listens. Args: protocol: as RabbitMQ calls it, such as "amqp" or "amqp/ssl"."""

    protocol: str
    host: str
    port: int


@dataclass(slots=True, frozen=True)
class ManagedNode:
    """What resources use of a node.

    Args:
        core: the state of the node.
        status: what the node tells about itself.
        changes: the way to the groups.
        names: of all nodes, by their ids.
        accept: makes the node's side of a new client connection.
        ports: where the node listens.
        facts: asks all nodes what goes on.
        expiries: gives the files of this node's certificates for TLS, and when each expires.
    """

    core: NodeCore
    status: StatusSource
    changes: AdminPort
    names: Mapping[int, str]
    accept: Callable[[], asyncio.Protocol]
    ports: Sequence[OpenPort]
    stats: ClusterStats
    expiries: Callable[[], Sequence[tuple[Path, dt.datetime]]] = tuple


@dataclass(slots=True, frozen=True)
class ApiRequest:
    """One request.

    Args:
        node: that was asked.
        method: of HTTP.
        caller: who asks. The password was right.
        password: of the caller, or a token.
        host: address of the caller's machine.
        path: the parts of the path that have a name, decoded.
        query: what stands after the question mark.
        headers: without regard to capitals.
        content: the body, read as JSON; NO_JSON if it is something else, and None if it is empty.
    """

    node: ManagedNode
    method: str
    caller: Caller
    password: str = field(repr=False)
    host: str
    path: Mapping[str, str]
    query: Mapping[str, str]
    headers: Mapping[str, str]
    content: Any = None

    def __getitem__(self, name: str) -> str:
        """A part of the path."""
        return self.path[name]

    @property
    def vhost(self) -> str:
        """The virtual host of the path. Raises 401 if the caller may not enter it, 404 if it is absent."""
        vhost = self.path["vhost"]
        if not self.may_enter(vhost):
            raise errors.not_allowed("User not authorised to access virtual host")
        if self.node.core.metadata.topology.exchange(vhost, "") is None:
            if self.method in ("PUT", "POST"):
                raise errors.ApiError(404, "not_found", "vhost_not_found")
            raise errors.not_found()
        return vhost

    def has_tag(self, tag: Tag) -> bool:
        """Whether the caller is that."""
        return not tag.holders.isdisjoint(self.caller.tags)

    def require_tag(self, tag: Tag) -> None:
        """Raise 401 unless the caller is that."""
        if not self.has_tag(tag):
            raise errors.not_allowed(tag.refusal)

    def may_enter(self, vhost: str) -> bool:
        """Whether the caller may see what is in a virtual host."""
        if self.has_tag(Tag.ADMINISTRATOR):
            return True
        if self.caller.grant is not None:
            return self.caller.grant.may_enter(vhost)
        return self.node.core.metadata.accounts.permission(self.caller.name, vhost) is not None

    def open_vhosts(self) -> list[str]:
        """The virtual hosts that the caller may enter."""
        return [vhost for vhost in self.node.core.metadata.vhosts.names() if self.may_enter(vhost)]

    def body(self, model: type[M]) -> M:
        """Validate the body, whatever its Content-Type. No body counts as an empty object. Raises 400."""
        value = self.content
        if isinstance(value, str) and value:
            raise errors.bad_request(
                "invalid payload: the request body JSON-decoded to a string. Is the input doubly-JSON-encoded?"
            )
        # Some languages write an empty object as an empty list.
        if value in (None, "") or value == []:
            value = {}
        if not isinstance(value, dict):
            raise errors.bad_request("not_json")
        return model.parse(value)

    def params(self, model: type[M]) -> M:
        """Validate the query string. Raises 400."""
        return model.parse(dict(self.query))

    @asynccontextmanager
    async def amqp(self, vhost: str) -> AsyncIterator[InternalClient]:
        """An AMQP client for what the caller asks, with the caller's permissions.

        Raises:
            AmqpError: the node refuses something.
            UnansweredError: it takes too long.
        """
        client = InternalClient(self.node.accept(), self.host)
        try:
            async with asyncio.timeout(ANSWER_S_MAX):
                async with asyncio.timeout(OPEN_S_MAX):
                    await client.open(self.caller.name, self.password, vhost)
                yield client
                await client.close_connection()
        except TimeoutError:
            raise UnansweredError("no majority of the nodes answers; the change may still happen") from None
        finally:
            client.abort()

    async def require(self, version: Behaviour) -> None:
        """See `AdminPort.require`."""
        await self.node.changes.require(version)

    async def change(self, text: str, command: Callable[[int], Parts]) -> Any:
        """Have the metadata group carry out a command, and return its reply.

        Args:
            text: the change in words, for the log.
            command: makes the command with the ticket that it is given; see `node.broker.metadata.changes`.

        Raises:
            AmqpError: the command was refused.
            UnansweredError: no majority has answered.
        """
        return await self.node.changes.change(self.caller, text, command)
