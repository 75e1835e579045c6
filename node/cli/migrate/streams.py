"""How much of a stream is still to be copied, and what its copy differs in. Pure.

The old broker keeps what was copied. So what is left is the distance from the shovel's offset to the stream's end.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from node.cli.migrate.decisions import Queue, QueueName, Shovel, Survey
from node.links.amqp.stream_tail import ORIGINAL_OFFSET_HEADER

NOT_COPIED_BACK_REASON: Final = "a stream: it is not copied back, because RabbitMQ still has its first part"
UNREADABLE_REASON: Final = (
    "RabbitMQ cannot give its messages to AMQP, as they are not in the format of AMQP 1.0: "
    "open its stream port, or --skip it"
)
STREAM_COPY_CAVEATS: Final = (
    (
        "a stream's copy has new offsets, and the old ones in the header "
        f"{ORIGINAL_OFFSET_HEADER}; stored offsets do not move"
    ),
    "a stream's messages count as stored when they are copied: that is their time for max-age and for readers",
)


def with_progress(stream: Queue, *, end: int | None, offset: int, is_forced: bool) -> Queue:
    """`stream.ready` is the broker's count. `end`: see `TailSearch`. `offset`: all before it was copied."""
    count, doubt = stream.ready, ""
    if end is None and count:
        doubt = "AMQP cannot read its last message: open RabbitMQ's stream port, or --force it"
    elif end is not None and end < offset:
        doubt = "it was replaced after a part had been copied: copy it by a shovel, and --skip it"
    left = 0 if end is None else min(max(end - offset, 0), count or end)
    is_excused = is_forced and end is None
    return replace(stream, ready=left, held=0, consumers=0, length=count, doubt="" if is_excused else doubt)


def missing_message_notes(survey: Survey, skips_gaps: Callable[[QueueName], bool]) -> Iterator[str]:
    """At the end: what each copy may lack."""
    for name, old in sorted(survey.old.items()):
        shovel = survey.shovels.get(name, Shovel())
        if shovel.dropped:
            yield f"{name}: the old broker dropped up to {shovel.dropped:,} messages before they were copied"
        if (unread := old.length - shovel.forwarded - shovel.start) > 0 and skips_gaps(name):
            yield (
                f"{name}: at least {unread:,} of its offsets gave no message: they are stored offsets, "
                "or compressed batches, which are NOT copied without the stream port"
            )
