"""The immutable records that the metadata hands to its readers.

A record holds no policy: that is resolved on demand (`node/broker/metadata/policies/lookup.py`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum
from functools import lru_cache
from typing import Any, NamedTuple

from node.broker.argument_tables import CACHED_TABLES_MAX, EMPTY, Arguments, decode_table, encode_table
from node.broker.metadata.policies.definition import ALTERNATE, effective_table
from node.broker.metadata.policies.lookup import PolicyLookup
from node.broker.metadata.policies.policy import Policy
from node.broker.queue_arguments import (
    DISCONNECTED_TIMEOUT,
    NEVER_REACHED_BYTES,
    OLD_QUEUE_VERSION,
    UNLIMITED_RETURNS,
    Settings,
    implies_unlimited_returns,
    settings_of,
    without_dormant,
)
from node.broker.version import Behaviour
from node.sizes import CountedByOwner

DIRECT_REPLY_UID_BIT = 1 << 63
"""If a uid has this bit, the metadata does not know the queue. Such a queue is for direct replies to one consumer."""
UID_INDEX_SHIFT = 16
"""A uid's bits above this are the index of the metadata entry that created it, until a recovery skips uids."""
RECOVERED_VHOST = "recovered"
"""Has the queues whose declarations a recovery has lost."""
RESERVED_PREFIX = "amq."
"""Clients cannot create queues and exchanges whose names begin with it."""
NAME_SIZE_MAX = 255
"""Characters in the name of a vhost, user, policy or parameter: it must fit a shortstr."""


class Owner(NamedTuple):
    """The session to which an exclusive queue belongs. The id of a session is unique within its node."""

    node: int
    session: int


@dataclass(slots=True, unsafe_hash=True)
class QueueRecord(CountedByOwner):
    """A queue. Do not change a record. It is not frozen only because that makes it several times slower to build.

    Args:
        uid: its number. Each new queue gets a higher one, also if it has the name of a deleted queue.
        group: the shard that holds the queue. For an exclusive queue, the transient group of its node
            (`transient_group_of`).
        durable: False for every exclusive queue.
        table: the declared arguments without x-name-prefix, encoded by `argument_tables`.
        owner: None if the queue is not exclusive.
        policy_lookup: None if no policy can apply.
        online: the arguments that were changed while the queue ran, encoded in the same way.
        changed: the revision of the last such change. 0: there was none.
        declared_in: release 1.0 for any up to it, and 1.1 for any later one, because its row has only a bit for this.
            See `DORMANT_IN_OLD_QUEUES`.
    """

    uid: int
    vhost: str
    name: str
    group: int
    durable: bool
    auto_delete: bool
    table: bytes
    owner: Owner | None = None
    policy_lookup: PolicyLookup | None = field(default=None, compare=False, repr=False)
    online: bytes = EMPTY
    changed: int = 0
    declared_in: Behaviour = Behaviour.RELEASE_1_1

    @property
    def arguments(self) -> Arguments:
        """The declared arguments. A redeclaration must repeat them."""
        return decode_table(self.table)

    @property
    def table_without_dormant(self) -> bytes:
        """`table` without its dormant arguments."""
        return without_dormant(self.table) if self.declared_in <= OLD_QUEUE_VERSION else self.table

    @property
    def policy(self) -> Policy | None:
        return self.policy_lookup.policies[0] if self.policy_lookup is not None else None

    @property
    def operator_policy(self) -> Policy | None:
        return self.policy_lookup.policies[1] if self.policy_lookup is not None else None

    @property
    def effective_arguments(self) -> bytes:
        """The declared arguments merged with online changes and the current policies, encoded."""
        is_old = self.declared_in <= OLD_QUEUE_VERSION
        table = without_dormant(self.table) if is_old and self.table != EMPTY else self.table
        if self.online != EMPTY:
            table = _with_online_changes(table, self.online)
        if self.policy_lookup is None:
            return table
        policy, operator_policy = self.policy_lookup.policies
        if policy is not None or operator_policy is not None:
            table = effective_table(table, _policy_table(policy), _policy_table(operator_policy))
            if is_old:
                table = _without_disconnected_timeout(table)
        if b"returned" in table and not is_old:
            table = _with_implied_returns(table)
        return _with_byte_counting(table) if self.policy_lookup.vhost_policies.has_storage_quota else table

    @property
    def settings(self) -> Settings:
        """The effective arguments, parsed."""
        return settings_of(self.effective_arguments)

    @property
    def type(self) -> str:
        """Classic, quorum or stream: it is declared, and never changes."""
        return settings_of(self.table).type

    @property
    def exclusive(self) -> bool:
        return self.owner is not None

    @property
    def is_temporary(self) -> bool:
        """Whether it ends by itself, with its connection or its consumers, or after some time without use."""
        return self.owner is not None or self.auto_delete or self.settings.expires_ms > 0


class MovePhase(IntEnum):
    """Of a `Move`. The numbers are stored."""

    DRAINING = 1  # the record names the source
    SWITCHED = 2  # the record names the target
    ENDED = 3


class Move(NamedTuple):
    """One cutover of a queue to another shard. `id` is higher than that of every earlier one."""

    id: int
    source: int
    target: int
    phase: MovePhase


NO_MOVE = Move(0, 0, 0, MovePhase.ENDED)
MOVE_PLANS_MAX = 256
"""Each turn of a node looks at all of them."""
COLOCATED_MOVES_MAX = 32
"""Queues of a colocation group that move at once, also beyond `MOVE_PLANS_MAX`. A larger group moves in waves."""
ColocationKey = tuple[str, str]
"""A vhost, and the name of a colocation group."""


class MoveReason(IntEnum):
    """The numbers are stored."""

    OPERATOR = 1
    LOAD = 2  # the numbers of queues, their traffic or their clients
    DISK = 3
    COLOCATION = 4


class MovePlan(NamedTuple):
    """A queue is being copied to another shard. The plan ends with the switch, or when it is cancelled."""

    id: int
    source: int
    target: int
    reason: MoveReason
    since_ms: int

    @property
    def is_automatic(self) -> bool:
        return self.reason is not MoveReason.OPERATOR


def _policy_table(policy: Policy | None) -> bytes:
    return policy.table if policy is not None else EMPTY


@lru_cache(CACHED_TABLES_MAX)
def _with_byte_counting(table: bytes) -> bytes:
    """A queue counts its bytes if it has a limit for them. So a queue without one gets one that it never reaches."""
    if settings_of(table).bytes_max >= 0:
        return table
    return encode_table({**decode_table(table), "x-max-length-bytes": NEVER_REACHED_BYTES})


@lru_cache(CACHED_TABLES_MAX)
def _with_implied_returns(table: bytes) -> bytes:
    """A shard cannot tell this by itself, because only the metadata knows how old a queue is."""
    arguments = decode_table(table)
    return (
        encode_table({UNLIMITED_RETURNS: True, **arguments})
        if implies_unlimited_returns(arguments)
        else table
    )


@lru_cache(CACHED_TABLES_MAX)
def _with_online_changes(table: bytes, online: bytes) -> bytes:
    return encode_table({**decode_table(table), **decode_table(online)})


@dataclass(slots=True, frozen=True)
class ExchangeRecord(CountedByOwner):
    """An exchange.

    Args:
        uid: 0 for the exchanges that every vhost has from the start.
        type: name of its `ExchangeType`.
        arguments: as declared. Do not change the object.
        policy_lookup: None if no policy can apply.
    """

    uid: int
    vhost: str
    name: str
    type: str
    durable: bool = True
    auto_delete: bool = False
    internal: bool = False
    arguments: Arguments = field(default_factory=dict, hash=False)
    policy_lookup: PolicyLookup | None = field(default=None, compare=False, repr=False)

    @property
    def policy(self) -> Policy | None:
        return self.policy_lookup.policies[0] if self.policy_lookup is not None else None

    @property
    def alternate(self) -> str | None:
        """The alternate exchange, from the arguments or else from the policy."""
        name = self.arguments.get(ALTERNATE)
        if (
            name is None
            and self.policy_lookup is not None
            and self.policy_lookup.vhost_policies.has_alternates
        ):
            policy = self.policy
            name = policy.definition.get(ALTERNATE) if policy is not None else None
        return name if isinstance(name, str) else None


class BindingRecord(NamedTuple):
    vhost: str
    source: str
    destination: str
    to_exchange: bool
    routing_key: str
    arguments: Arguments


class RouteTrace(NamedTuple):
    """The path that a message would take.

    Args:
        queues: that it reaches, each once, by uid.
        bindings: that it follows. They include the implicit ones of the default exchange.
        alternates: exchanges that cannot route it, each with the alternate exchange that gets it.
    """

    queues: tuple[QueueRecord, ...]
    bindings: tuple[BindingRecord, ...]
    alternates: tuple[tuple[str, str], ...]


@dataclass(slots=True, frozen=True)
class UserRecord:
    """A user. One with an empty `password_hash` cannot log in with a password."""

    uid: int
    name: str
    salt: bytes = field(repr=False)
    password_hash: bytes = field(repr=False)
    tags: tuple[str, ...] = ()


class Permission(NamedTuple):
    """What a user may do in a vhost: three regular expressions, which are searched in names of exchanges and queues."""

    configure: str
    write: str
    read: str


class TopicPermission(NamedTuple):
    """What routing keys a user may use at a topic exchange, to publish (write) and to bind (read)."""

    write: str
    read: str


class VhostMetadata(NamedTuple):
    """The description and tags of a vhost, as RabbitMQ calls them. They have no effect."""

    description: str = ""
    tags: tuple[str, ...] = ()


class Scope(StrEnum):
    USER = "user"
    VHOST = "vhost"


Limits = Mapping[str, Any]
"""Names of limits and their integers; a negative one is no limit. A publish rate may be a text such as `100/m`."""


class LinkProgress(NamedTuple):
    """Of one link, under all its owners. See `node.links.interfaces.Status`."""

    forwarded: int = 0
    possible_duplicates: int = 0
    dropped: int = 0
    remaining: int | None = None
    checkpoint: str = ""


NOTE_PREFIX = "note: "
"""Of a row of progress that belongs to no link, and only holds a text: see node/links/notes.py."""


class LinkPermissions(IntEnum):
    """What the local ends of a link may do. The numbers are stored."""

    OF_USER = 0  # what its creator, a stored user, may do now
    ALL = 1  # an administrator without stored permissions has set it, or the node's definitions file
    NONE = 2  # any other user without stored permissions


class LinkCreator(NamedTuple):
    name: str
    permissions: LinkPermissions = LinkPermissions.OF_USER


POLICY_COMPONENT = ""
"""In place of a parameter's component, in the names of a policy."""
CONFINED_QUEUE, CONFINED_EXCHANGE, CONFINED_POLICY = "confined queue", "confined exchange", "confined policy"
"""The same for one whose author has no stored permissions, and could not have made its route into a topic exchange."""


class AuthorRecord(NamedTuple):
    """Who has set a policy or a parameter. `user_uid` tells it from a later user of that name; 0: it is not stored."""

    vhost: str
    component: str
    name: str
    user: str
    user_uid: int


AuthorRows = dict[tuple[str, str, str], tuple[int, AuthorRecord]]
"""By vhost, component and name, each with its uid."""


class LinkAction(IntEnum):
    """The numbers are stored."""

    PAUSE = 1
    RESUME = 2
    RESTART = 3


class LinkRecord(NamedTuple):
    """What the cluster keeps beside the parameter of links.

    Args:
        key: random.
        creator_uid: tells a stored creator from a later user of that name.
        is_restored: it comes from a backup, and nobody has resumed it since.
        has_run: it has not been paused all the time, so its links may have left something at their sources.
        revision: rises with each change of the parameter's value.
        is_before_1_2: it was created before that release. Nothing acts on it, but the checksums of rows cover it.
    """

    vhost: str
    component: str
    name: str
    key: int
    creator: str = ""
    creator_uid: int = 0
    permissions: int = LinkPermissions.NONE
    is_paused: bool = False
    is_restored: bool = False
    has_run: bool = False
    revision: int = 0
    restarts: int = 0
    is_before_1_2: bool = False


@lru_cache(CACHED_TABLES_MAX)
def _without_disconnected_timeout(table: bytes) -> bytes:
    """Release 1.0 took it in policies too, and without effect."""
    arguments = dict(decode_table(table))
    return table if arguments.pop(DISCONNECTED_TIMEOUT, None) is None else encode_table(arguments)
