"""A hollow entry has every message of a state, byte for byte as its batch had it."""

from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.state import packed


def serves(copy: Entry | None, whole: Entry, machine: object) -> bool:
    """Whether a copy of an entry has all that the machine refers to."""
    if copy == whole:
        return True
    if copy is None or (copy.index, copy.term, copy.ts) != (whole.index, whole.term, whole.ts):
        return False
    assert isinstance(machine, QueueMachine)
    incoming = machine.state_of(MoveStates).incoming
    if any(pin[0] == whole.index for uid in incoming.by_uid for pin in incoming.pins(uid)):
        return False
    for queue in machine.stored_queues().values():
        for run in queue.unpacked_runs() + [run for block in queue.blocks() for run in packed.unpack(block)]:
            if run[0] == whole.index:
                found = commands.find(copy.data, *run[1:4])
                if not found.data or found.records != commands.find(whole.data, *run[1:4]).records:
                    return False
    return True
