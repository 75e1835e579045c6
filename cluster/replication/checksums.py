"""The checksums by which replicas find out whether they have diverged, as of one position of the log.

A leader periodically appends an entry of kind COMPARE (cluster/repair/consistency_check.py). Each member that
applies it computes the checksums of its log and of a part of its state, both as of that entry, and sends them to the
others.

The state of a group is made of entities, each with a uid: the queues of a shard, and the rows of the metadata.
"""

import struct
from typing import NamedTuple

import xxhash

from cluster.replication.state_machine import StateMachine
from cluster.types import Entry

_HASHED_PREFIX_BYTES = 32
"""The first bytes of an entry's data tell it from all others: a batch begins with its node, epoch and number."""
PART_ENTITIES_MAX = 10_000
"""How many entities a part can have. Members compute the checksums of a part in one turn."""
_REQUEST_LAYOUT = struct.Struct(">QQ?")
_ROLLING_HASH_LAYOUT = struct.Struct(">Q")
_ENTITY_LAYOUT = struct.Struct(">QI")


class ChecksumRequest(NamedTuple):
    """What an entry of kind COMPARE requests.

    Args:
        start: where the part of the state begins; 0: with the first entity in it.
        size: how many entities the part has at most.
        restarts_hash: every member restarts its `RollingHash` here, because one of them does not know its value.
    """

    start: int
    size: int
    restarts_hash: bool

    def encode(self) -> bytes:
        return _REQUEST_LAYOUT.pack(*self)

    @classmethod
    def decode(cls, data: bytes) -> ChecksumRequest:
        return cls(*_REQUEST_LAYOUT.unpack(data))


def is_checksum_request(data: bytes) -> bool:
    return len(data) == _REQUEST_LAYOUT.size and ChecksumRequest.decode(data).size <= PART_ENTITIES_MAX


class ChecksumReport(NamedTuple):
    """The checksums that one member computed for a group as of the entry `index`.

    Args:
        following: where the next part begins; 0: this was the last one.
        rolling_hash: checksum of the log up to here; 0: not known.
        state: uid and checksum of each entity in the part.
    """

    group: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    start: int
    size: int
    following: int
    rolling_hash: int
    state: bytes

    @property
    def is_valid(self) -> bool:
        return len(self.state) % _ENTITY_LAYOUT.size == 0

    def entities(self) -> set[tuple[int, int]]:
        return set(_ENTITY_LAYOUT.iter_unpack(self.state))


class Divergence(NamedTuple):
    """Replicas of a group that should be the same and are not.

    Args:
        index: they were compared as of this entry.
        sides: members that agree with each other; the largest side first.
        wrong: members that a majority contradicts; empty: nobody can tell which side is right.
        entities: uids of what differs, ascending; empty: only the logs differ.
        since_ms: when it was found.
    """

    group: int
    index: int  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    sides: tuple[tuple[int, ...], ...]
    wrong: tuple[int, ...]
    entities: tuple[int, ...]
    since_ms: int


class RollingHash:
    """A running checksum of all entries that a replica has applied. It is part of the checkpoint.

    Two logs may have different messages at the same place. The state machine may not notice, because it never sees
    bodies. But from there on the hashes differ.
    """

    __slots__ = ("value",)

    def __init__(self) -> None:
        self.value = 1  # 0: not known, because the checkpoint is of a version without a rolling hash

    def add(self, entry: Entry) -> None:
        if self.value:
            _, term, _, ts, data = entry
            seed = self.value + ts + (term << 42)  # xxhash takes the lower 64 bits of it
            self.value = xxhash.xxh3_64_intdigest(data[:_HASHED_PREFIX_BYTES], seed) or 1

    def row(self) -> bytes:
        return _ROLLING_HASH_LAYOUT.pack(self.value)

    def restore(self, rows: list[bytes], applied: int) -> None:
        """Take the value that was saved at `applied`. Without a row, it is known only if nothing was applied yet."""
        self.value = _ROLLING_HASH_LAYOUT.unpack(rows[0])[0] if rows else int(not applied)


def compute_report(
    group: int, entry: Entry, rolling_hash: RollingHash, machine: StateMachine
) -> ChecksumReport:
    """Compute the checksums for a COMPARE entry. All entries up to this one are applied, and no later one."""
    request = ChecksumRequest.decode(entry.data)
    if request.restarts_hash:
        rolling_hash.value = 1
    checksums, following = machine.checksums(request.start, request.size)
    state = b"".join([_ENTITY_LAYOUT.pack(*entity) for entity in checksums.items()])
    return ChecksumReport(
        group, entry.index, request.start, request.size, following, rolling_hash.value, state
    )
