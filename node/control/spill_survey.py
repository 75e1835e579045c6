"""Estimates which transient queues keep the spilled entries, and so what their deletion would free.

An entry stays while any queue needs one of its messages, and no queue knows which others share it. So a sample of the
entries, each of which stands for as many bytes, is looked up in all queues.
"""

from collections.abc import Generator
from typing import Final

from cluster.replication.spill import SpilledEntries
from node.broker.queues.entry_holders import find_holders
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import BLOCK_SCAN_COST

SAMPLES: Final = 1_024
HOLDERS_MAX: Final = 1 << 18
"""Of all samples together. A wide fanout has more, and is then judged by fewer samples."""
SEGMENT_SCAN_COST: Final = 16 * BLOCK_SCAN_COST

type BytesByHolders = dict[frozenset[int], int]
"""The bytes that exactly these queues keep on the disk, by their uids. The bytes come back when all of them end."""


def survey_spill(
    spilled: SpilledEntries, machine: QueueMachine, disk_bytes: int
) -> Generator[int, None, BytesByHolders]:
    """Yields the cost of each step. The queues may change between two steps."""
    bits_by_index: dict[int, int] = {}  # a bit for each sample
    count = 0
    for of_segment in spilled.samples(SAMPLES):
        for index in of_segment:
            bits_by_index[index] = bits_by_index.get(index, 0) | 1 << count
            count += 1
        yield SEGMENT_SCAN_COST if of_segment else 1
    uids_by_bits = yield from find_holders(machine, bits_by_index)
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
