"""What a kind of link gives to the manager: how to read its parameters, and the links that each of them asks for."""

import hashlib
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import AuthorRecord, LinkProgress
from node.core import NodeCore
from node.links.interfaces import LinkContext, RunningLink
from node.links.uri import Uri


class Unsupported(ValueError):
    """A value that RabbitMQ takes and Warren cannot run. It is stored, and listed as paused with this reason."""


class Settings(Protocol):
    """The parsed value of a parameter."""

    @property
    def uris(self) -> Sequence[Uri]:
        """All that its links dial, also local ends that the value does not name. Its creator is checked for them."""


@dataclass(slots=True, frozen=True)
class LinkParameter[S: Settings]:
    """A valid parameter. `key` is random and never changes; 0: it has no record, so its links are paused.

    `memo`: the last result of `LinkKind.memo_for_change`, if there has been one.
    """

    vhost: str
    name: str
    settings: S
    key: int
    memo: Any = None

    def key_for(self, *names: str | int) -> int:
        """The key of one of its several links."""
        digest = hashlib.sha256(ascii((self.key, *names)).encode()).digest()
        return int.from_bytes(digest[:8], "big") >> 1 or 1


@dataclass(slots=True, frozen=True)
class LinkStart:
    """What a link is built from. It only reads `node`. `is_cleanup`: it is stopped as deleted before its first tick.

    Attributes:
        saved_checkpoint: reads what `progress.checkpoint` has become since.
        revision: see `LinkRecord`.
        saved_remaining: reads the last `Status.remaining` that this link has saved.
        save_progress: saves the link's status now, unless a save is under way. The link gets a tick after either.
    """

    context: LinkContext
    node: NodeCore
    progress: LinkProgress = field(default_factory=LinkProgress)
    is_cleanup: bool = False
    saved_checkpoint: Callable[[], str] = str
    revision: int = 0
    saved_remaining: Callable[[], int | None] = lambda: None
    save_progress: Callable[[], None] = lambda: None


class Buffer(NamedTuple):
    """A queue that a link has made for itself, and that is deleted with it.

    Attributes:
        uri: of its broker.
        queue: "" if only that broker knows the name.
        origin: JSON, from which `LinkKind.drain` finds it again. None: it never needs a drain.
    """

    uri: Uri
    queue: str
    origin: Any = None


@dataclass(slots=True, frozen=True)
class LinkSpec:
    """A link that should exist. `type` and `name` tell it from the others of its parameter.

    Args:
        title: see `LinkContext`.
        settings: the link restarts when they change, and whenever its parameter does.
        places: where it leaves something, such as (host, vhost, queue) for each URI of its source. If it changes so
            that none of them remains, or gets another key, leftovers.py takes its old form over.
        source: for operators, like `destination`. Without passwords, like `details`.
        details: JSON values, which the kind's own routes find in its row.
        shard: whose leader owns it; 0: the key decides.
        authors: who else has chosen what it reads, each with a vhost to which it needs access for that.
        is_drain: it empties the buffer of a former source, and then ends by itself. See notes.py.
        source_queue: the broker and the name of the queue that it empties, if that is not one of its `buffers`.
    """

    type: str
    name: str
    key: int
    title: str
    settings: object = field(repr=False)
    places: frozenset[Hashable]
    source: str
    destination: str
    build: Callable[[LinkStart], RunningLink] = field(compare=False, repr=False)
    details: Mapping[str, Any] = field(default_factory=dict, compare=False)
    shard: int = 0
    authors: tuple[tuple[AuthorRecord, str], ...] = ()
    buffers: tuple[Buffer, ...] = field(default=(), compare=False, repr=False)
    is_drain: bool = False
    source_queue: tuple[Uri, str] | None = field(default=None, compare=False, repr=False)


@dataclass(slots=True, frozen=True)
class LinkKind[S: Settings]:
    """A row of kinds.py.

    Args:
        component: of its parameters.
        type: under which a parameter is listed whose value is invalid.
        parse: takes a vhost and any JSON value. Raises ValueError, with one line that quotes no URI.
        specs: it is read in slices, over several ticks. So a long search goes through a copy of its list, and yields
            None for each miss.
        follows_topology: `specs` also depends on queues, exchanges, policies or other parameters.
        companions: further components, which start no links and so name no URIs, each with its `parse`.
        memo_for_change: takes a parameter, its new settings and their revision. Returns JSON that its links need to
            take over what waits for them. None: the memo stays as it is.
        drain: takes a `Buffer.origin`, and gives the link that empties this buffer.
    """

    component: str
    type: str
    parse: Callable[[str, Any], S]
    specs: Callable[[MetadataMachine, LinkParameter[S]], Iterable[LinkSpec | None]]
    follows_topology: bool = False
    companions: Mapping[str, Callable[[str, Any], object]] = field(default_factory=dict)
    memo_for_change: Callable[[LinkParameter[S], S, int], Any] = lambda _parameter, _new, _revision: None
    drain: Callable[[MetadataMachine, LinkParameter[S], Any], LinkSpec] | None = None
