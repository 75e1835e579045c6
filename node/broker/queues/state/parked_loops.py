"""The loops over the bytes of parked messages: the compiled ones if they were built, else `parked_reference.py`."""

try:
    from node.broker.queues.state._parked import add_records, find_slot, remove_records, take_run

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.broker.queues.state.parked_reference import add_records, find_slot, remove_records, take_run

    COMPILED = False

__all__ = ["COMPILED", "add_records", "find_slot", "remove_records", "take_run"]
