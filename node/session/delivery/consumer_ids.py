"""The ids of consumers. Each process counts in a range of its own, for a shard may still name earlier ones."""

from typing import Final

IDS_PER_BOOT: Final = 1 << 27


def first_consumer_id(boot: int) -> int:
    """Boot epochs rise by random steps. The ids lie above those in logs of 1.0, and below 2**53 for JSON's sake."""
    return (1 << 52) + boot * IDS_PER_BOOT % (1 << 51) + 1


def shown_id(consumer_id: int) -> int:
    """The HTTP API counts the consumers of each process from 1."""
    return consumer_id % IDS_PER_BOOT
