"""The boundary for bugs: an unexpected exception ends the connection, link or request whose work raised it.

Whatever runs a client's code from outside catches `Exception`, and gives it to `Faults.contain` with that client. The
work of the node itself has no owner, and only that work ends. The replicated state and the storage have no boundary,
because a node must not go on with a wrong copy.
"""

from collections.abc import Callable
from traceback import walk_tb
from typing import ClassVar, Final, Protocol

from cluster.interfaces import DamagedRow, StoreDamage
from node.errors import InternalError
from node.session.interfaces import Fault, Output

CONNECTION, LINK, REQUEST, NODE = OWNER_KINDS = "connection", "link", "request", "node"
UNEXPECTED: Final = "unexpected"


class Owner(Protocol):
    """A connection or a link. A request of the HTTP API awaits its scripts, and so gets their exceptions."""

    owner_kind: ClassVar[str]

    def crash(self, error: InternalError, /) -> None:
        """End with this error, and free all that it holds. It may have ended already."""


class Faults:
    """Attributes:
    counts: of internal errors, by the kind of their owner.
    last: when the latest has happened, and its `Fault.place`.
    on_damage: gets the damage of the store that a read has met. The next client would meet it again.
    """

    __slots__ = ("_now_ms", "_outputs", "counts", "last", "on_damage")

    def __init__(self, now_ms: Callable[[], int], outputs: list[Output]) -> None:
        self._now_ms = now_ms
        self._outputs = outputs
        self.counts = dict.fromkeys(OWNER_KINDS, 0)
        self.last: tuple[int, str] | None = None
        self.on_damage: Callable[[Exception], object] | None = None

    def guard[*Args](self, owner: Owner | None, work: Callable[[*Args], object], *args: *Args) -> None:
        """Call `work` within the boundary. The message path has a `try` of its own, which costs no call."""
        try:
            work(*args)
        except Exception as error:  # noqa: BLE001 - the boundary
            self.contain(owner, error)

    def contain(self, owner: Owner | None, cause: Exception) -> None:
        """Raises a MemoryError again: it concerns the whole process; see node/runtime/out_of_memory.py."""
        if isinstance(cause, MemoryError):
            raise cause
        self.crash(owner, cause)

    def crash(self, owner: Owner | None, cause: Exception) -> None:
        error = _internal_error(cause)
        try:
            if owner is not None:
                owner.crash(error)
        except Exception as another:  # noqa: BLE001 - the end of a broken owner may fail too
            self.report(NODE, another)
        self.report(NODE if owner is None else owner.owner_kind, error)

    def report(self, owner_kind: str, cause: Exception) -> InternalError:
        """Count a fault, and log it, unless that is done. Returns what its owner is told."""
        error = _internal_error(cause)
        if not error.is_reported:
            error.is_reported = True
            root = error.__cause__
            if self.on_damage and isinstance(root, StoreDamage) and not isinstance(root, DamagedRow):
                self.on_damage(root)
                return error
            self.counts[owner_kind] += 1
            self.last = self._now_ms(), _code_location(error.__cause__ or error)
            self._outputs.append(Fault(owner_kind, self.last[1], error))
        return error


def _internal_error(cause: Exception) -> InternalError:
    if isinstance(cause, InternalError):
        return cause
    error = InternalError(f"{UNEXPECTED} {type(cause).__name__}")
    error.__cause__ = cause
    return error


def _code_location(error: BaseException) -> str:
    """Its text is left out, because that may quote a client."""
    places = [f" in {frame.f_code.co_qualname}, line {line}" for frame, line in walk_tb(error.__traceback__)]
    return type(error).__name__ + "".join(places[-1:])
