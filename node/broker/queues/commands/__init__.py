"""The commands of the queue machine, as bytes in its group's log. Each encoder stands beside its decoder.

This module exports what submitters and readers of entries need. An encoder returns parts that the host joins once, so
message bodies are not copied on the way. A decoder reads the body `data[body:end]`, returns its fields in order, and
raises `MalformedCommand` if the body does not fit.

`session`, `consumer` and `request_id` are u64 that the submitting node chooses, unique within its epoch. A command with
request id 0 gets no reply. `uid` (u64) identifies a queue, and is assigned by the metadata.
"""

from node.broker.queues.commands.admin import (
    MessageAction,
    MessageRange,
    QueueConfig,
    backfill,
    change_queue,
    create_queue,
    delete_queue,
    message_op,
    pause_queue,
    purge,
)
from node.broker.queues.commands.consuming import (
    ALL_IDS,
    NO_ACK_WINDOW,
    UNLIMITED_WINDOW,
    attach,
    close_session,
    detach,
    discard,
    get_one,
    get_some,
    requeue,
    resize,
    rewind,
    set_read_ahead,
    settle,
    unsent,
)
from node.broker.queues.commands.framing import CommandKind, MalformedCommand, Parts, Range, request_ids
from node.broker.queues.commands.internal import (
    answer,
    dead_letters_done,
    drop_all_sources,
    drop_source,
    fence,
    probe,
    tick,
)
from node.broker.queues.commands.publishing import (
    EntryTraits,
    MessageOptions,
    bcc_of,
    enqueue,
    enqueue_layout,
    enqueue_with,
    is_dead_letter,
    pack_keys,
    read_traits,
    targets,
    unpack_keys,
)

__all__ = [
    "ALL_IDS",
    "NO_ACK_WINDOW",
    "UNLIMITED_WINDOW",
    "CommandKind",
    "EntryTraits",
    "MalformedCommand",
    "MessageAction",
    "MessageOptions",
    "MessageRange",
    "Parts",
    "QueueConfig",
    "Range",
    "answer",
    "attach",
    "backfill",
    "bcc_of",
    "change_queue",
    "close_session",
    "create_queue",
    "dead_letters_done",
    "delete_queue",
    "detach",
    "discard",
    "drop_all_sources",
    "drop_source",
    "enqueue",
    "enqueue_layout",
    "enqueue_with",
    "fence",
    "get_one",
    "get_some",
    "is_dead_letter",
    "message_op",
    "pack_keys",
    "pause_queue",
    "probe",
    "purge",
    "read_traits",
    "request_ids",
    "requeue",
    "resize",
    "rewind",
    "set_read_ahead",
    "settle",
    "targets",
    "tick",
    "unpack_keys",
    "unsent",
]
