"""The commands that no client asks for. `framing.decode_one` and `framing.decode_pair` decode their bodies."""

from node.broker.queues.commands.framing import U64, U64_PAIR, CommandKind, Parts, frame


def tick() -> Parts:
    """Let the machine do what is due, and go on with unfinished work (`LeaderTasks.unfinished`)."""
    return frame(CommandKind.TICK, b"")


def fence(request_id: int) -> Parts:
    """Change nothing. The reply, None, shows that all earlier commands are done."""
    return frame(CommandKind.FENCE, U64.pack(request_id))


def probe(request_id: int, uid: int) -> Parts:
    """Ask the owner of a memory group whether it has a queue. The owner replies by the command `answer`."""
    return frame(CommandKind.PROBE, U64_PAIR.pack(request_id, uid))


def answer(request_id: int, value: int) -> Parts:
    """Answer `probe` with 1 or 0. This command goes into the memory group of the node that asked."""
    return frame(CommandKind.ANSWER, U64_PAIR.pack(request_id, value))


def dead_letters_done(uid: int, last: int) -> Parts:
    """Tell a queue that its dead letters up to number `last` have reached their queues, or that no queue takes them."""
    return frame(CommandKind.DEAD_LETTERS_DONE, U64_PAIR.pack(uid, last))


def forget_source(uid: int) -> Parts:
    """Forget a queue that has sent dead letters here: it is deleted, and none of its letters is under way."""
    return frame(CommandKind.FORGET_SOURCE, U64.pack(uid))
