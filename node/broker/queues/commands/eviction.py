"""The commands of the last resort for the disk (node/control/eviction/) that concern no client protocol."""

from node.broker.queues.commands.framing import U64, U64_PAIR, CommandKind, Parts, frame


def take_eviction_turn(request_id: int, holder: int = 0) -> Parts:
    """The reply is 1, or 0 if another member has had the turn lately (`Behaviour.RELEASE_1_3`).

    With a `holder`, the sender takes it in the name of that member (`Behaviour.RELEASE_1_4`).
    """
    return frame(
        CommandKind.TAKE_EVICTION_TURN, U64_PAIR.pack(request_id, holder) if holder else U64.pack(request_id)
    )


def evict_letters(request_id: int, uid: int) -> Parts:
    """Drop a queue's waiting dead letters to free disk space (`Behaviour.RELEASE_1_4`). The reply is their number."""
    return frame(CommandKind.EVICT_LETTERS, U64_PAIR.pack(request_id, uid))
