"""The inbox of a node: messages for subscribers without a queue. They only pass through its transient group."""

from collections import OrderedDict

from node.broker.effects import Inbound
from node.broker.queues.commands import INBOX_TARGET_BIT, MessageOptions
from node.broker.queues.commands.publishing import enqueue_layout
from node.broker.queues.state.sequence_window import SequenceWindow
from node.message import codec

SOURCES_MAX = 200_000
"""Numbered messages are deduplicated for so many sources: those that have sent most recently."""


class Inbox:
    def __init__(self) -> None:
        self.sources: OrderedDict[int, SequenceWindow] = OrderedDict()

    def receive(
        self, uids: tuple[int, ...], data: bytes, command_offset: int, options: MessageOptions | None
    ) -> tuple[int, list[Inbound]]:
        """Return how many of an enqueue command's `uids` name the inbox, and the effects for its new messages."""
        vhosts = [uid - INBOX_TARGET_BIT for uid in uids if INBOX_TARGET_BIT <= uid < 2 * INBOX_TARGET_BIT]
        if not vhosts:
            return 0, []
        offset, count = enqueue_layout(data, command_offset)
        if options is None or not options.source_uid:
            parts = [(offset, count)]
        else:
            base = options.source_seq
            new = self._sequence_window_of(options.source_uid).accept(options.source_low, base, count)
            try:
                parts = [(codec.skip(data, offset, first - base), last - first + 1) for first, last in new]
            except ValueError:  # damaged records
                parts = []
        return len(vhosts), [Inbound(vhost, data, *part) for vhost in vhosts for part in parts]

    def _sequence_window_of(self, uid: int) -> SequenceWindow:
        source = self.sources.get(uid)
        if source is None:
            source = self.sources[uid] = SequenceWindow()
            if len(self.sources) > SOURCES_MAX:
                self.sources.popitem(last=False)
        else:
            self.sources.move_to_end(uid)
        return source
