"""Estimates which transient queues keep the spilled entries, and so what their deletion would free.

An entry stays while any queue needs one of its messages, and no queue knows which others share it. So a sample of the
entries, each of which stands for as many bytes, is looked up in all queues.
"""

from collections.abc import Generator
from typing import Final

from cluster.replication.spill import SpilledEntries
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import BLOCK_SCAN_COST, QUEUE_SCAN_COST
from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import LOG_INDEX

SAMPLES: Final = 1_024
HOLDERS_MAX: Final = 1 << 18
"""Of all samples together. A wide fanout has more, and is then judged by fewer samples."""
SEGMENT_SCAN_COST: Final = 16 * BLOCK_SCAN_COST

type DiskShares = dict[frozenset[int], int]
"""The bytes that exactly these queues keep on the disk, by their uids. The bytes come back when all of them end."""


def survey_disk_shares(
    spilled: SpilledEntries, machine: QueueMachine, disk_bytes: int
) -> Generator[int, None, DiskShares]:
    """Yields the cost of each step. The queues may change between two steps."""
    bits_by_index: dict[int, int] = {}  # a bit for each sample
    count = 0
    for of_segment in spilled.samples(SAMPLES):
        for index in of_segment:
            bits_by_index[index] = bits_by_index.get(index, 0) | 1 << count
            count += 1
        yield SEGMENT_SCAN_COST if of_segment else 1
    uids_by_bits = yield from _find_holders(machine, bits_by_index)
    holder_count = sum([bits.bit_count() * len(uids) for bits, uids in uids_by_bits.items()])
    stride = holder_count // HOLDERS_MAX + 1
    samples, shares = range(min(stride, count) // 2, count, stride), dict[frozenset[int], int]()
    for sample in samples:
        holders = frozenset(
            [uid for bits, uids in uids_by_bits.items() if bits >> sample & 1 for uid in uids]
        )
        if holders:
            shares[holders] = shares.get(holders, 0) + disk_bytes // len(samples)
        yield 1 + (len(uids_by_bits) + len(holders)) // BLOCK_SCAN_COST
    return shares


def _find_holders(
    machine: QueueMachine, bits_by_index: dict[int, int]
) -> Generator[int, None, dict[int, list[int]]]:
    """The uids of the queues that keep sampled entries, by the bits of all these."""
    indexes, uids_by_bits = sorted(bits_by_index), dict[int, list[int]]()
    for uid in list(machine.stored_queues()) if indexes else ():
        queue = machine.stored_queues().get(uid)
        if queue is None or queue.is_drained():
            yield 1
            continue
        blocks, runs = list(queue.blocks()), queue.unpacked_runs()
        kept = bits_by_index.keys() & [run[LOG_INDEX] for run in runs]
        yield QUEUE_SCAN_COST + len(runs)
        for block in blocks:
            if packed.may_have_entries(indexes, block):
                kept |= bits_by_index.keys() & columns.column(block, LOG_INDEX)
                yield BLOCK_SCAN_COST
            yield 1
        if kept:
            uids_by_bits.setdefault(sum([bits_by_index[index] for index in kept]), []).append(uid)
    return uids_by_bits
