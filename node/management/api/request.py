"""A request as a resource sees it: the caller, the parameters, and the node that serves it."""

import asyncio
import datetime as dt
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from node.auth.remote.backend import Unavailable
from node.auth.remote.server import decided
from node.broker.metadata.accounts.permissions import vhost_access_error
from node.broker.metadata.conditions import Condition
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.sites import STANDBY_TAG
from node.broker.version import Behaviour
from node.config.settings import Config
from node.connection.lifecycle import Login
from node.limits import REQUEST_TIMEOUT_MS
from node.links.manager import LinkManager
from node.management.actions import NodeActions
from node.management.administration import Administration
from node.management.api import errors
from node.management.api.binding_keys import KeyStyle
from node.management.api.internal_client import InternalClient
from node.management.api.parsing.models import Model
from node.management.api.queue_client import QueueClient
from node.management.awaiting import NO_QUORUM_TEXT
from node.management.backups import Backups
from node.management.held_deliveries import HeldDeliveries
from node.management.interfaces import Caller, Command, StatusSource, UnansweredError
from node.management.queries import Queries
from node.management.stats.cluster import ClusterStats
from node.management.view.node import NodeView
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.session.access.access_control import DetachedPrincipal, access_error, permission_error
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Identity

NO_JSON = object()
CONDITION_HEADERS = ("If-Match", "If-None-Match")
CLIENT_TIMEOUT_S = 1.5 * REQUEST_TIMEOUT_MS / 1000
"""For all work of an internal client. It is longer than the node's own timeout for a request to a group."""
LOGIN_TIMEOUT_S = 9.0
"""For its login. The node would let it wait for minutes."""


class Tag(Enum):
    """A required user tag: the tags that imply it, and RabbitMQ's error text for users without it."""

    MANAGEMENT = (
        frozenset({"management", "policymaker", "monitoring", "administrator"}),
        "Not management user",
    )
    POLICYMAKER = (frozenset({"policymaker", "administrator"}), "User not authorised to access object")
    MONITORING = (frozenset({"monitoring", "administrator"}), "Not monitor user")
    ADMINISTRATOR = (frozenset({"administrator"}), "Not administrator user")
    STANDBY = (frozenset({STANDBY_TAG, "administrator"}), "the user needs the tag standby or administrator")

    def __init__(self, holders: frozenset[str], error_text: str) -> None:
        self.holders = holders
        self.error_text = error_text


class OpenPort(NamedTuple):
    """A listener. `protocol` is RabbitMQ's name for it, such as "amqp" or "amqp/ssl"."""

    protocol: str
    host: str
    port: int


@dataclass(slots=True, frozen=True)
class ManagedNode:
    """The parts of a node that resources use.

    Args:
        changes, actions: the only ways to change the cluster, and this node.
        accept: creates the node's side of a new client connection; see `Listener.accept`.
        stats: the combined statistics of all nodes.
        expiries: this node's TLS certificate files, each with its expiry.
        key_style: the setting `binding_key_style`.
        amqp_options: their bounds of frames and messages hold for the API too.
        trusts_loopback: the setting `trust_loopback`.
        config: the settings in force.
    """

    view: NodeView
    status: StatusSource
    changes: Administration
    actions: NodeActions
    accept: Callable[..., asyncio.Protocol]
    ports: Sequence[OpenPort]
    queries: Queries
    stats: ClusterStats
    backups: Backups
    expiries: Callable[[], Sequence[tuple[Path, dt.datetime]]] = tuple
    key_style: KeyStyle = "warren"
    links: LinkManager | None = None
    amqp_options: AmqpOptions = field(default_factory=AmqpOptions)
    trusts_loopback: bool = True
    config: Callable[[], Config] = Config
    held_deliveries: HeldDeliveries = field(default_factory=HeldDeliveries)


@dataclass(slots=True, frozen=True)
class ApiRequest:
    """An authenticated request.

    Args:
        password: the caller's password or token.
        host: the caller's address.
        path: the decoded path parameters.
        headers: case-insensitive.
        content: the parsed body; NO_JSON if it is not JSON, None if it is empty.
        response_headers: those that its handler adds to a successful response.
        condition: for each change that the handler makes in the metadata; see preconditions.py.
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
    response_headers: list[tuple[str, str]] = field(default_factory=list)
    condition: Condition | None = None

    @property
    def is_conditional(self) -> bool:
        return self.method != "GET" and any(header in self.headers for header in CONDITION_HEADERS)

    def __getitem__(self, name: str) -> str:
        """A path parameter."""
        return self.path[name]

    @property
    def identity(self) -> Identity:
        """The caller, as the checks of permissions take it."""
        return Identity(self.caller.name, self.caller.grant)

    @property
    def view(self) -> NodeView:
        return self.node.view

    @property
    def metadata(self) -> MetadataMachine:
        return self.node.view.metadata

    @property
    def vhost(self) -> str:
        """The vhost of the path. Raises 401 if the caller cannot access it, 404 if it does not exist."""
        vhost = self.path["vhost"]
        if not self.may_enter(vhost):
            raise errors.not_allowed("User not authorised to access virtual host")
        if self.metadata.topology.exchange(vhost, "") is None:
            if self.method in ("PUT", "POST"):
                raise errors.ApiError(404, "not_found", "vhost_not_found")
            raise errors.not_found()
        return vhost

    def principal_in(self, vhost: str) -> DetachedPrincipal:
        """The caller, as the checks of topic permissions take it."""
        return DetachedPrincipal(self.view, self.caller.name, self.caller.grant, vhost, None)

    def may(self, action: str, vhost: str, name: str, kind: str = "queue") -> bool:
        """If a server decides the caller's permissions, call this through `decided`."""
        return access_error(self.view, self.identity, vhost, action, kind=kind, name=name) is None

    def has_tag(self, tag: Tag) -> bool:
        return not tag.holders.isdisjoint(self.caller.tags)

    def may_act_for(self, user: str, tag: Tag) -> bool:
        """Users have access to what is their own. That of others takes the tag."""
        return user == self.caller.name or self.has_tag(tag)

    def require_tag(self, tag: Tag) -> None:
        """Raises 401."""
        if not self.has_tag(tag):
            raise errors.not_allowed(tag.error_text)
        if tag is Tag.STANDBY and not self.has_tag(Tag.ADMINISTRATOR):
            accounts = self.metadata.accounts
            user = accounts.user(self.caller.name)
            if user is None or self.caller.grant is not None:
                raise errors.not_allowed("the tag standby counts only for a user that the cluster stores")
            if refusal := accounts.standby_refusal(user):
                raise errors.not_allowed(f"the tag standby of user {user.name!r} does not count: {refusal}")

    def may_enter(self, vhost: str) -> bool:
        if self.has_tag(Tag.ADMINISTRATOR):
            return True
        if self.caller.grant is not None:
            return self.caller.grant.may_enter(vhost)
        return self.metadata.accounts.permission(self.caller.name, vhost) is not None

    def accessible_vhosts(self) -> list[str]:
        """The vhosts that the caller can access."""
        return [vhost for vhost in self.metadata.vhosts.names() if self.may_enter(vhost)]

    def selected_vhosts(self) -> list[str]:
        """That of the path, or all that the caller can access if it names none. It raises as `vhost`."""
        return [self.vhost] if "vhost" in self.path else self.accessible_vhosts()

    async def decided[T](self, check: Callable[[], T]) -> T:
        """The result of a check of the caller's permissions. It waits if a server decides them.

        Raises 503 if the server does not answer: a refusal, or a list without what is undecided, would be untrue.
        """
        try:
            return await decided(self.caller.grant, check)
        except Unavailable:
            raise errors.auth_unavailable() from None

    async def load_vhost_access(self) -> None:
        """Let `may_enter` answer for the vhost of the path, or for all if it names none."""
        if isinstance(self.caller.grant, RemoteGrant):
            vhost = self.path.get("vhost")
            await self.decided(self.accessible_vhosts if vhost is None else partial(self.may_enter, vhost))

    async def require_access(self, action: str, kind: str, name: str, *, as_subscriber: bool = False) -> None:
        """Raise AccessRefused or NotAllowed unless the caller may do that in the vhost of the path."""
        identity, grant = self.identity, self.caller.grant
        # Other users have no permissions in a vhost that is closed to them. The tag administrator does not open it.
        if isinstance(grant, RemoteGrant) and not await self.decided(partial(grant.may_enter, self.vhost)):
            raise vhost_access_error(self.vhost, identity.user)
        error_of = permission_error if as_subscriber else access_error
        check = partial(error_of, self.node.view, identity, self.vhost, action, kind=kind, name=name)
        if error := await self.decided(check):
            raise error

    def body[M: Model](self, model: type[M]) -> M:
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

    def params[M: Model](self, model: type[M]) -> M:
        """Validate the query string. Raises 400."""
        return model.parse(dict(self.query))

    @asynccontextmanager
    async def client(self) -> AsyncIterator[QueueClient]:
        """An internal client in the vhost of the path, with the caller's permissions. It raises as `logged_in`."""
        async with self.lasting_client(CLIENT_TIMEOUT_S) as client:
            yield client
            await client.log_out()

    @asynccontextmanager
    async def lasting_client(self, timeout_s: float | None = None) -> AsyncIterator[QueueClient]:
        """Like `client`, but the caller bounds its own requests, and logs out."""
        node, login = self.node, Login("PLAIN", self.caller.name, self.password, self.vhost)
        node.changes.check_not_retired(self.caller._replace(is_refused_if_retired=True))
        client = QueueClient(node.accept, self.host, node.amqp_options, node.view.now_ms())
        async with logged_in(client, login, timeout_s):
            yield client

    async def require(self, version: Behaviour) -> None:
        """See `Administration.require`."""
        await self.node.changes.require(version)

    async def change(self, text: str, command: Command) -> Any:
        return await self.node.changes.change(self.caller, text, command, self.condition)


@asynccontextmanager
async def logged_in(client: InternalClient, login: object, timeout_s: float | None) -> AsyncIterator[None]:
    """Abort an internal client after its work. Raises AmqpError, or UnansweredError if that takes too long."""
    try:
        async with asyncio.timeout(timeout_s):
            async with asyncio.timeout(LOGIN_TIMEOUT_S):
                await client.ask(login)
            yield
    except TimeoutError:
        raise UnansweredError(NO_QUORUM_TEXT) from None
    finally:
        client.abort()
