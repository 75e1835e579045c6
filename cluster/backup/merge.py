"""Joins what the pin sets of a cut read to the one stream of a backup."""

from collections.abc import Generator, Iterator, Mapping
from typing import NamedTuple

from cluster.backup.export import Pause
from cluster.backup.pin_set import Answer, AnyPinSet, PinSetStep, positions_in
from cluster.backup.stream import AnyRecord, End, Header, Position
from cluster.replication.incarnations import incarnation_at


class BaseBackup(NamedTuple):
    """The backup on which an increment builds, with `lineage` and `time_ms` of its header.

    Args:
        indexes: by group, the index up to which the client has the entries.
        cuts: by group, the index and the incarnation of its cut. Releases up to 0.5.0 know none.
    """

    lineage: str
    time_ms: int
    indexes: Mapping[int, int]
    cuts: Mapping[int, tuple[int, int]] = {}


_NO_BASE = BaseBackup("", 0, {})


def records(
    pin_sets: list[AnyPinSet], header: Header, base: BaseBackup | None
) -> Iterator[AnyRecord | Pause]:
    """The whole stream but its end. Raises BackupFailed.

    `header` lacks the counts.
    """
    counted = None
    if base is not None and _may_extend(base, header):
        counted = yield from header_with_counts(pin_sets, header, base)
    is_incremental = counted is not None
    if counted is None:
        counted = yield from header_with_counts(pin_sets, header)
    assert counted is not None
    yield counted._replace(is_incremental=is_incremental)
    yield from body(pin_sets)


def body(pin_sets: list[AnyPinSet]) -> Iterator[AnyRecord | Pause]:
    """What follows the header. A pin set is released and taken out of `pin_sets` once it is read."""
    for pin_set in pin_sets:
        yield from _read(pin_set)
    while pin_sets:
        yield from _read(pin_sets[0])
        pin_sets.pop(0).release()


def _may_extend(base: BaseBackup, header: Header) -> bool:
    """The shards that were added since the base are sent whole."""
    return (
        base.lineage == header.lineage
        and sorted(base.indexes) == list(range(len(header.groups)))[: len(base.indexes)]
        and all(index <= header.groups[gid].index for gid, index in base.indexes.items())
    )


def header_with_counts(
    pin_sets: list[AnyPinSet], header: Header, base: BaseBackup = _NO_BASE
) -> Generator[Pause, None, Header | None]:
    """The header with its counts. None: the logs lack the entries of the base, which a round's pin sets know."""
    for pin_set in pin_sets:
        pin_set.ask(PinSetStep.COUNT, [base.indexes.get(gid, 0) for gid in pin_set.gids], base.time_ms)
    positions: dict[int, Position] = {}
    kept: dict[int, int] = {}
    fits = True
    for pin_set in pin_sets:
        answer = yield from _answer(pin_set)
        positions |= positions_in(pin_set, answer)
        assert isinstance(answer, Header)
        kept.update(zip(pin_set.gids, answer.kept, strict=False))
        fits = fits and answer.is_incremental
    fits = fits and all(_descends_from_cut(positions.get(gid), *cut) for gid, cut in base.cuts.items())
    gids = range(len(positions))
    if kept:
        header = header._replace(kept=tuple([kept.get(gid, 0) for gid in gids]))
    return header._replace(groups=tuple([positions[gid] for gid in gids])) if fits else None


def _descends_from_cut(position: Position | None, index: int, incarnation: int) -> bool:
    """Whether a cut is in the group's own past. Otherwise its parts may lack messages that a rollback brought back."""
    return (
        position is not None
        and index <= position.index
        and incarnation_at(position.incarnations, index) == incarnation
    )


def _read(pin_set: AnyPinSet) -> Iterator[AnyRecord | Pause]:
    """Up to the next `End`. Another node reads the next record while the client gets this one."""
    pin_set.ask(PinSetStep.READ)
    while not isinstance(answer := (yield from _answer(pin_set)), End):
        pin_set.ask(PinSetStep.READ)
        yield answer


def _answer(pin_set: AnyPinSet) -> Generator[Pause, None, Answer]:
    while isinstance(answer := pin_set.poll(), Pause):
        yield answer
    return answer
