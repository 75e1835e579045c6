"""The hot path in plain Python: the specification of `_codec.pyx`, and its fallback.

`pack_frames` and `pack_batch` make records of published messages, and `chunk_entries` is their inverse. None raises on
a client's bytes: each stops before what it cannot take. Tests compare this module with the compiled one.
"""

from collections.abc import Sequence

from node.errors import FrameError
from node.limits import STREAM_FILTER_BYTES_MAX
from node.message.published_run import PublishedRun
from node.message.reference import check_range
from node.protocols.stream.wire.codes import Key
from node.protocols.stream.wire.entries import ENTRIES_AT, RUN_BYTES_MAX, Entry, read_entries
from node.protocols.stream.wire.frames import HEAD
from node.protocols.stream.wire.messages import Target, message_at


def pack_frames(
    data: bytes, offset: int, frame_max: int, target: Target
) -> tuple[list[PublishedRun], bytes, int]:
    """Pack the Publish frames from `offset` on that are whole, are the target's, and have only plain, valid entries.

    Those of a named publisher must also have rising ids.

    Returns:
        The runs, the packed id of each message, and the offset of the first frame that was not taken.
    """
    taken: list[Entry] = []
    while len(data) - offset >= ENTRIES_AT:
        size, key, version = HEAD.unpack_from(data, offset)
        end = offset + 4 + size
        if key != Key.PUBLISH or version not in (1, 2) or data[offset + HEAD.size] != target.publisher_id:
            break
        if size > frame_max or end > len(data):
            break
        try:
            entries = list(read_entries(data[offset:end], version))
        except FrameError:
            break
        ids = [entry.packed_id for entry in taken[-1:] + entries]
        if not all(_is_plain_within_limits(entry, target) for entry in entries) or (
            target.is_named and ids != sorted({*ids})
        ):
            break
        taken += entries
        offset = end
    runs: list[list[bytes]] = []
    run_bytes = 0
    for entry in taken:
        record = target.record_of(entry.data[4:], entry.filter_value)
        if not runs or run_bytes + len(record) > RUN_BYTES_MAX:
            runs.append([])
            run_bytes = 0
        runs[-1].append(record)
        run_bytes += len(record)
    packed_ids = b"".join([entry.packed_id for entry in taken])
    return [(target.args, len(run), b"".join(run)) for run in runs], packed_ids, offset


def _is_plain_within_limits(entry: Entry, target: Target) -> bool:
    return (
        entry.is_plain
        and len(entry.data) - 4 <= target.message_bytes_max
        and len(entry.filter_value or b"") <= STREAM_FILTER_BYTES_MAX
    )


def pack_batch(
    batch: bytes, offset: int, limit: int, filter_value: bytes | None, target: Target
) -> tuple[bytes, int, int]:
    """Pack the messages of a batch that begin from `offset` on and before `limit`, up to a cut or too large one.

    Returns:
        The records, their number, and the offset of the first message that was not taken.
    """
    records = []
    while offset < limit:
        size_bytes = int.from_bytes(batch[offset : offset + 4])
        end = offset + 4 + size_bytes
        if end > len(batch) or size_bytes > target.message_bytes_max:
            break
        records.append(target.record_of(batch[offset + 4 : end], filter_value))
        offset = end
    return b"".join(records), len(records), offset


def chunk_entries(
    data: bytes | memoryview, offset: int, count: int, room: int, further: Sequence[bytes | memoryview] = ()
) -> tuple[bytes, int, int]:
    """Make plain entries of up to `count` records, as many as fit into `room` bytes. The data goes on in `further`.

    Returns:
        The entries, their number, and the offset of the first record that was not taken.

    Raises:
        ValueError: the data ends before the last record does.
    """
    data = b"".join([data, *further])
    check_range(data, offset, count)
    entries = []
    for _ in range(count):
        message, end = message_at(data, offset)
        room -= 4 + len(message)
        if room < 0:
            break
        entries.append(len(message).to_bytes(4) + message)
        offset = end
    return b"".join(entries), len(entries), offset
