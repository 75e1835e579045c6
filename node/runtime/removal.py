"""What a node does that starts with the data directory of a removed member: it waits, or makes room to join again."""

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path

from cluster.roster import LeaveReason
from cluster.transport.seeds import Seeds
from node.runtime.discovery import describe_answers, pause
from node.runtime.local_roster import LocalRoster
from node.runtime.monitor import DEPARTURE_TEXTS
from node.storage.quarantine import FORMER_SUFFIX, archive_removed_store, quarantine, quarantined

logger = logging.getLogger(__name__)

INQUIRY_S = 1.0


async def wait_until_may_rejoin(
    local: LocalRoster,
    seeds: Seeds,
    set_reason: Callable[[str], None],
    stop: asyncio.Event,
    *,
    has_data: bool,
) -> bool:
    """Return when a running member confirms that this node may join again. False: the node was stopped first.

    A lost member without data is a blank node that took its name before the recovery. It need not wait.
    """
    while not stop.is_set():
        answers = await seeds.inquire([*local.peers.values(), *local.addresses.seeds(local.roster)])
        is_reached = local.learn(answers)
        if not local.is_saved:
            local.save()
        tombstone = local.roster.tombstone(local.node)
        if (
            tombstone is not None
            and not tombstone.may_rejoin
            and (has_data or tombstone.departure is not LeaveReason.LOST)
        ):
            set_reason(
                f"{DEPARTURE_TEXTS[tombstone.departure]}, and is no member any more: "
                f"stop it, or let it join again with `warren undrain {tombstone.name}`"
            )
        elif is_reached:
            return True
        else:
            set_reason(f"was removed, and waits for a member to join again: {describe_answers(answers)}")
        await pause(stop, INQUIRY_S)
    return False


def set_store_aside(store: Path, local: LocalRoster, *, is_empty: bool) -> None:
    """Move a removed member's closed store out of the way. Raises StoreError.

    A lost node may have the only copy of confirmed messages, so its stores are never deleted. Neither are those of a
    node whose tombstone has gone.
    """
    tombstone = local.roster.tombstone(local.node)
    if tombstone is None or tombstone.departure is LeaveReason.LOST:
        for each in quarantined(store) + ([] if is_empty else [store]):
            kept = archive_removed_store(each, local.node)
            logger.warning(
                "%s may have messages that the cluster has lost: delete it if nobody needs them", kept
            )
    elif not is_empty:
        logger.warning(
            "this node %s and was removed: it joins again, and keeps %s until it has caught up",
            DEPARTURE_TEXTS[tombstone.departure],
            quarantine(store, local.cluster, suffix=FORMER_SUFFIX),
        )
