"""When a new replica takes this node's sessions over from the gateway that has served them while it was copied.

Both use the same command pipeline. Invariant: the sessions get each of their effects once, from one or the other. Where
that cannot be, their epoch ends.
"""

from enum import Enum, auto
from typing import Final, Literal

from cluster.replication.gateway import Gateway
from cluster.replication.origin import BATCH_HEADER, Origins
from cluster.types import Entry, EntryKind


class ReplicaState(Enum):
    """The state of a `Group`. It has a gateway exactly while it is MUTE."""

    MUTE = auto()  # it applies entries, but the gateway sends the commands and gets the effects
    SERVING = auto()
    DELETED = auto()  # a gateway has the pipeline for good: a later replica is another `Group`


Event = Literal["draw_level", "begin_epoch", "lose_relay", "delete"]

MUTE, SERVING, DELETED = ReplicaState
TRANSITIONS: Final[dict[ReplicaState, dict[Event, ReplicaState]]] = {
    MUTE: {
        "draw_level": SERVING,  # it has applied exactly up to the gateway's cursor
        "begin_epoch": SERVING,  # it applies the pipeline's first batch next, so there were no effects yet
        "lose_relay": SERVING,  # it is ahead, and no leader relays what lies between: the epoch ends
        "delete": DELETED,
    },
    SERVING: {"delete": DELETED},
    DELETED: {},
}
"""An event that a state does not list is a bug."""


def due_event(gateway: Gateway, applied: int, origins: Origins, following: Entry | None) -> Event | None:
    """What lets a mute replica take over now. `following`: the entry that it applies next, if that is known."""
    if gateway.cursor > applied:
        return None
    if 0 < gateway.cursor == applied:
        return "draw_level"
    node, epoch = gateway.pipeline.node, gateway.pipeline.epoch
    if origins.get(node)[0] == epoch:
        # After a snapshot, the replica may be ahead. Then it waits for the relay, if there is one.
        return None if gateway.leader else "lose_relay"
    if following is None or following.kind != EntryKind.BATCH:
        return None
    return "begin_epoch" if BATCH_HEADER.unpack_from(following.data)[:2] == (node, epoch) else None
