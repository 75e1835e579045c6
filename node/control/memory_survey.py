"""Finds out what holds the memory of a node (ADR 81).

The survey follows the references from a root, so it meets all state, also that of a feature which knows nothing of it.
What clients can multiply is `SelfSizing`, and says its size. The rest is weighed object by object, and belongs to the
holder of its module. Of a large table only a sample is weighed, which bounds the work and the memory of a survey.
"""

from collections import defaultdict, deque
from collections.abc import Generator, Iterable, Iterator
from enum import Enum, auto
from functools import cache
from gc import get_referents
from itertools import islice
from operator import attrgetter
from sys import getsizeof, modules
from types import CodeType, FrameType, FunctionType, ModuleType, TracebackType
from typing import Any, Final

from node.session.channels.channel import ClientChannel
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.sizes import HOLDER_BY_MODULE, CountedByOwner, Holder, SelfSizing, Sizes

STEP_ITEMS: Final = 16
"""Objects that one step weighs, or items that it counts."""
SAMPLE_MAX: Final = 512
SAMPLE_STEP_ITEMS: Final = 64
"""Items of a sample that one step enqueues."""
OBJECTS_PER_SAMPLE_HALVING: Final = 10_000
"""Samples become half as large whenever so many objects were met, since tables can be nested without bound."""
CONNECTIONS_SAMPLE: Final = 32
"""Of the connections of one protocol and about one size."""

_CONTAINER_TYPES: Final = (dict, list, tuple, set, frozenset, deque)
_SHARED_TYPES: Final = (type, ModuleType, CodeType, FrameType, TracebackType, Enum, bool, type(None))
_TRAVERSED_STDLIB_MODULES: Final = ("builtins", "collections", "functools", "itertools")
_CONNECTION_TYPES: Final = (ClientSession, ClientChannel, ClientConsumer)
_CACHED_FUNCTION_TYPE: Final[type] = type(cache(len))


class _SizingMethod(Enum):
    SKIP = auto()
    ASK = auto()
    LEAF = auto()  # a text, a number, or an object of a library
    TABLE = auto()
    FUNCTION = auto()
    OBJECT = auto()


class Survey:
    """One pass over a node. It changes nothing, and the node may go on between its steps."""

    def __init__(self, root: object, sessions: Iterable[ClientSession] = ()) -> None:
        """`sessions`: all of the node."""
        self.sizes = Sizes()
        self._root, self._sessions = root, sessions
        self._seen: set[int] = {id(self)}
        self._object_count = 0  # by the present walk
        self._exact_worklist: deque[tuple[Any, Holder, float]] = deque()
        self._sampled_worklist: deque[tuple[Any, Holder, float]] = deque()  # each stands for so many others

    def pass_over(self, counted: object) -> None:
        """Leave out an object whose memory the caller adds to `sizes`."""
        self._seen.add(id(counted))

    def steps(self) -> Iterator[None]:
        """`sizes` is complete after the last one."""
        strata = yield from _group_for_sampling(self._sessions)
        is_sampled = any(len(each) > CONNECTIONS_SAMPLE for each in strata)
        self._exact_worklist.append((self._root, Holder.OTHER, 1))
        yield from self._walk(skipped=_CONNECTION_TYPES if is_sampled else ())
        for stratum in strata if is_sampled else ():
            self._object_count = 0
            sample, share = _sample(stratum, len(stratum), CONNECTIONS_SAMPLE)
            self._seen.update(map(id, sample))
            for session in sample:
                yield from self._weigh(session, Holder.CONNECTIONS, share)
                yield
            yield from self._walk(skipped=(ClientSession,))

    def finish(self) -> Sizes:
        """All steps at once."""
        for _ in self.steps():
            pass
        return self.sizes

    def _walk(self, skipped: tuple[type, ...]) -> Iterator[None]:
        """What is reached without a sample comes first, so that a sampled item does not multiply what all share."""
        sizes, seen, exact, sampled = self.sizes, self._seen, self._exact_worklist, self._sampled_worklist
        while exact or sampled or sizes.to_count or sizes.to_measure:
            exact += [(each, holder, 1) for each, holder in sizes.to_measure]
            sizes.to_measure.clear()
            if sizes.to_count and len(list(islice(sizes.to_count[0], STEP_ITEMS))) < STEP_ITEMS:
                sizes.to_count.popleft()
            met_max = self._object_count + SAMPLE_MAX // 2
            for _ in range(min(len(exact or sampled), STEP_ITEMS)):
                if self._object_count > met_max:
                    break
                each, holder, share = (exact or sampled).popleft()
                if id(each) not in seen and not (skipped and issubclass(type(each), skipped)):
                    seen.add(id(each))
                    yield from self._weigh(each, holder, share)
            yield

    def _weigh(self, each: Any, holder: Holder, share: float) -> Iterator[None]:
        kind: type = type(each)
        way, own_holder, slots = _sizing_method_of(kind)
        if way is _SizingMethod.SKIP:
            return
        if way is _SizingMethod.ASK:
            each.count_memory(self.sizes)
            return
        # The messages of a transaction wait for its commit, and not for a disk.
        if own_holder and not (holder is Holder.TRANSACTIONS and own_holder is Holder.PUBLISHING):
            holder = own_holder
        self.sizes.by_holder[holder] += int(_allocated_bytes(each) * share)
        if way is _SizingMethod.OBJECT:
            if kind is _CACHED_FUNCTION_TYPE and _is_global(each):
                holder, share = Holder.OTHER, 1  # it exists once, however many connections refer to it
            self._enqueue_unseen(get_referents(each), holder, share)
        elif way is _SizingMethod.FUNCTION:
            self._enqueue_unseen(
                each.__closure__ or () if _is_warren_module(each.__module__) else (), holder, share
            )
        elif way is _SizingMethod.TABLE and (len(each) or slots):
            size_max = max(SAMPLE_MAX >> self._object_count // OBJECTS_PER_SAMPLE_HALVING, 1)
            if isinstance(each, tuple):
                size_max = SAMPLE_MAX  # mostly a record, whose fields are unlike
            for items in (each, each.values()) if isinstance(each, dict) else (each,):
                sample, factor = _sample(items, len(each), size_max)
                while len(sample) > SAMPLE_STEP_ITEMS:
                    self._enqueue_unseen(sample[:SAMPLE_STEP_ITEMS], holder, share * factor)
                    del sample[:SAMPLE_STEP_ITEMS]
                    yield
                self._enqueue_unseen(sample, holder, share * factor)
            if slots:
                self._enqueue_unseen([getattr(each, name, None) for name in slots], holder, share)

    def _enqueue_unseen(self, objects: Iterable[object], holder: Holder, share: float) -> None:
        seen, waiting = self._seen, self._exact_worklist if share == 1 else self._sampled_worklist
        new = [(each, holder, share) for each in objects if id(each) not in seen and each is not None]
        waiting += new
        self._object_count += len(new)


def _group_for_sampling(
    sessions: Iterable[ClientSession],
) -> Generator[None, None, list[list[ClientSession]]]:
    """Group connections by protocol and size, so that a sample does not miss the one that has most."""
    strata: defaultdict[tuple[type, int], list[ClientSession]] = defaultdict(list)
    for number, session in enumerate(sessions, 1):
        strata[type(session), _size_class(session)].append(session)
        if number % STEP_ITEMS == 0:
            yield
    return list(strata.values())


def _size_class(session: ClientSession) -> int:
    if isinstance(session, SessionWithChannels):  # it can have thousands of both, so no loop runs in Python
        channels = session.channels.values()
        parts = len(channels) + sum(map(len, map(attrgetter("consumers"), channels)))
    else:
        parts = len(list(session.consumers()))
    held_bytes = (
        session.partial_bytes + session.pending_bytes + session.transaction_bytes + len(session.held_input)
    )
    return (parts + (held_bytes >> 12)).bit_length()


def _sample(items: Iterable[Any], count: int, size_max: int) -> tuple[list[Any], float]:
    """Evenly spaced items, and for how many each stands. No other thread runs while they are taken."""
    stride = -(-count // size_max) or 1
    sample = list(islice(items, stride // 2, None, stride))
    return sample, count / len(sample) if stride > 1 and sample else 1


def _allocated_bytes(each: object) -> int:
    return (getsizeof(each) + 15) & ~15


@cache
def _sizing_method_of(kind: type) -> tuple[_SizingMethod, Holder | None, tuple[str, ...]]:
    """How to weigh the objects of a class, their holder, and the attributes of a table."""
    if issubclass(kind, (*_SHARED_TYPES, CountedByOwner, Survey)):
        return _SizingMethod.SKIP, None, ()
    if (
        SelfSizing in kind.__mro__
    ):  # `issubclass` would leave a cache entry in each subclass of an abstract class
        return _SizingMethod.ASK, None, ()
    if kind is FunctionType:
        return _SizingMethod.FUNCTION, None, ()
    own = next((base.__module__ for base in kind.__mro__ if _is_warren_module(base.__module__)), "")
    if issubclass(kind, (str, bytes, int, float)) or not (
        own or kind.__module__ in _TRAVERSED_STDLIB_MODULES
    ):
        return _SizingMethod.LEAF, None, ()
    if issubclass(kind, _CONTAINER_TYPES):
        slots = [name for base in kind.__mro__ for name in vars(base).get("__slots__", ())]
        return (
            _SizingMethod.TABLE,
            _holder_of(own),
            (*slots, "__dict__") if own and kind.__dictoffset__ else (*slots,),
        )
    return _SizingMethod.OBJECT, _holder_of(own), ()


def _is_global(function: object) -> bool:
    return getattr(modules.get(function.__module__), getattr(function, "__name__", ""), None) is function


def _is_warren_module(module: str | None) -> bool:
    return (module or "").startswith(("node.", "cluster."))


def _holder_of(module: str) -> Holder | None:
    while module and module not in HOLDER_BY_MODULE:
        module = module.rpartition(".")[0]
    return HOLDER_BY_MODULE.get(module)
