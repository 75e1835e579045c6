"""Finds the queues that keep some entries of a log, in steps."""

from collections.abc import Generator

from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import BLOCK_SCAN_COST, QUEUE_SCAN_COST
from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import LOG_INDEX


def find_holders(
    machine: QueueMachine, bits_by_index: dict[int, int]
) -> Generator[int, None, dict[int, list[int]]]:
    """Return the uids of the queues that keep such entries, by the sum of the bits of all that each keeps.

    `bits_by_index` gives each entry its own bits. Yields the cost of each step.
    """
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
