"""Begins to swap as soon as a start is known not to fit its memory. Every other start keeps CPython's allocators."""

import asyncio
import logging
import resource
from pathlib import Path
from typing import Final

from node.runtime.out_of_memory import OomRecovery
from node.system import swap
from node.system.memory import MemoryLimit, Usage, process_limit, usage
from node.system.memory_alarm import CLEAR_SHARE

logger = logging.getLogger(__name__)

GROWTH_BYTES_PER_S_MAX: Final = 1 << 30
"""No start grows faster. So one with much room is seldom measured, however long it waits for its cluster."""
PAUSE_S_MIN: Final = 0.005


async def swap_when_needed(
    recovery: OomRecovery, limit: MemoryLimit, directory: Path, disk_free_bytes_min: int
) -> None:
    """Watch the start until it swaps or has succeeded. It loads its state in time slices, between which this runs."""
    while recovery.is_starting:
        limit_bytes = limit.poll()
        room_bytes = _room_bytes(usage(), limit_bytes)
        if recovery.has_start_failed:
            evidence = "the last start ran out of memory"
        elif _room_bytes(recovery.last_usage, limit_bytes) < 0:
            evidence = "the last process needed more"
        elif room_bytes < 0:
            evidence = f"it has used {CLEAR_SHARE * 100:.0f} % of that"
        else:
            await asyncio.sleep(max(room_bytes / GROWTH_BYTES_PER_S_MAX, PAUSE_S_MIN))
            continue
        share = recovery.swap_share
        obstacle = swap.start(
            directory, limit_bytes=limit_bytes, share=share, disk_free_bytes_min=disk_free_bytes_min
        )
        remedy = f"what exceeds {share * 100:.0f} % is swapped out to {directory} until the state fits"
        logger.warning(
            "this start is short of memory: it has %d MiB, and %s; %s",
            limit_bytes >> 20,
            evidence,
            remedy if obstacle is None else f"it cannot swap, because {obstacle}",
        )
        return


def _room_bytes(used: Usage, limit_bytes: int) -> int:
    """What is left of the share of each limit up to which a state fits."""
    room_bytes = limit_bytes * CLEAR_SHARE - used.resident
    if data_bytes_max := process_limit(resource.RLIMIT_DATA):
        room_bytes = min(room_bytes, data_bytes_max * CLEAR_SHARE - used.data)
    return int(room_bytes)
