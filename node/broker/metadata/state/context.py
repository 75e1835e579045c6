"""What all parts of the metadata share."""

from collections.abc import Callable
from typing import Any, ClassVar, Self

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata.records import NAME_SIZE_MAX, UID_INDEX_SHIFT, AuthorRows
from node.broker.metadata.rows import MetadataRows, RowKind
from node.broker.metadata.vhost import RoutesVersion, Vhost
from node.broker.version import NEWEST
from node.errors import NotFound, PreconditionFailed
from node.sizes import Holder, SelfSizing, Sizes, shallow_bytes

Handlers = dict[int, Callable[..., Any]]
"""By the kind of their command. Each takes `meta` and the fields after the request id, and returns the reply.
One that may take long returns the `Steps` that lead to it."""


class MetadataContext(SelfSizing):
    """The rows, the uid allocator and the vhosts. `version` and `effects` are those of the entry being applied.

    Attributes:
        existing_entity_uid: the command being applied has changed nothing, because this entity is what it asks for;
            else 0.
    """

    def __init__(self) -> None:
        self.rows = MetadataRows()
        self.routes_version = RoutesVersion()
        self.restores = 0
        self.existing_entity_uid = 0
        self.vhosts: dict[str, Vhost] = {}
        self.authors: AuthorRows = {}  # here, because a vhost drops those of its queues and exchanges
        self.traced: dict[str, int] = {}  # the vhosts whose firehose is on, with the uid of that row
        self.version: int = NEWEST
        self.effects: list[Any] = []

    def succeed(self, former: MetadataContext) -> None:
        """Go on with what readers keep or compare across a restore."""
        self.routes_version.value += former.routes_version.value + 1
        self.routes_version.topology_change_count += former.routes_version.topology_change_count
        self.restores = former.restores + 1
        former.traced.clear()
        former.traced.update(self.traced)
        self.traced = former.traced
        self.routes_version.on_opening = former.routes_version.on_opening
        for host in former.vhosts.values():
            host.discard()

    def new_uid(self, meta: ApplyContext) -> int:
        """Allocate `entry index << 16 | ordinal`. An entry that needs over 65,536 uids borrows from the next index."""
        rows, lowest = self.rows, meta.index << UID_INDEX_SHIFT
        uid = rows.last_uid = lowest if rows.last_uid < lowest else rows.last_uid + 1
        return uid

    def require_vhost(self, name: str) -> Vhost:
        host = self.vhosts.get(name)
        if host is None:
            raise NotFound(f"no vhost '{name}'")
        return host

    def count_memory(self, sizes: Sizes) -> None:
        sizes.add(Holder.DEFINITIONS, shallow_bytes(self, self.rows))
        self.rows.count_memory(sizes)
        sizes.count_each(self.vhosts.values(), Vhost.count_memory)


class MetadataPart(SelfSizing):
    """What the machine asks of each part, which overrides what it needs. `ROW_KINDS` are the rows that it restores."""

    ROW_KINDS: ClassVar[tuple[RowKind, ...]] = ()

    def handlers(self) -> Handlers:
        return {}

    def restore_row(self, kind: RowKind, uid: int, fields: list[Any]) -> None:
        raise NotImplementedError

    def adopt(self, other: Self) -> None:
        """Take the state and the context of its twin in another machine. Its ties to other parts stay.

        A tie is a part, a method of one, or a list of such methods whose name begins with `on_`.
        """
        for name, value in vars(other).items():
            if not (isinstance(value, MetadataPart) or callable(value) or name.startswith("on_")):
                setattr(self, name, value)
        vars(other).clear()  # it is in a cycle, and would keep the state alive after the next restore

    def drop_node(self, node: int) -> None:
        """End all that the clients of a node have here, because its process has ended."""

    def count_memory(self, sizes: Sizes) -> None:
        """The context counts the rows of all parts, each with its places in their tables. Add any other state."""
        sizes.add(Holder.DEFINITIONS, shallow_bytes(self))


def check_name_size(kind: str, name: str) -> None:
    if not 0 < len(name) <= NAME_SIZE_MAX:
        raise PreconditionFailed(f"{kind} name must have 1 to {NAME_SIZE_MAX} characters")


def split_tags(tags: str) -> tuple[str, ...]:
    return tuple(tag for tag in tags.split(",") if tag)
