"""The loops over the receivers of a fanout: the compiled ones if they were built, else `loops_reference.py`."""

try:
    from node.broker.queues.fanout._loops import settle_each, spread

    COMPILED = True
except ImportError:  # installed without a compiler
    from node.broker.queues.fanout.loops_reference import settle_each, spread

    COMPILED = False

__all__ = ["COMPILED", "settle_each", "spread"]
