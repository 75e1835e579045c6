"""Keeps the messages of a queue with limits or keys from gathering on the node of a busy client.

Consumers that share their client's credit each have a window for all of it. So the group may assign a surplus, which
cannot be sent. It would count against the limits, keep other keys behind it, and then leave in a burst. Such a consumer
keeps only what it sends in a tick, and at least one message: without any, it would never get its turn for the credit.
"""

from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.consumer import ClientConsumer, Consumers
from node.session.delivery.send_limits import ACTIVE


def return_surplus(consumers: Consumers) -> None:
    """Call this with each tick while there are `Consumers.blocked`."""
    blocked, consumers.blocked = consumers.blocked, {}
    for consumer, sent_before in blocked.items():
        if _fit_window(consumer, sent_before):
            consumers.blocked[consumer] = consumer.sent_count


def _fit_window(consumer: ClientConsumer, sent_before: int | None) -> bool:
    """Returns whether to look again with the next tick."""
    writer = consumer.writer
    if writer is None or writer.limit is None or consumer.limits.state is not ACTIVE:
        return False
    if isinstance(writer.limit, ClientCredit):  # that is not shared, and keeps the window itself
        return False
    is_scheduled = consumer.settings.has_keys_or_throttles
    if is_scheduled and (sent_before is None or consumer.limits.pending_rewinds):
        return True
    full = consumer.full_window(is_scheduled=is_scheduled)
    if full is None:
        return False
    if sent_before is None or not is_scheduled or writer.limit.credit > 0:
        consumer.resize(full)
        return False
    needed = consumer.limits.unacked + max(consumer.sent_count - sent_before, 1)
    consumer.resize_and_rewind(min(needed, full))
    return needed < full or consumer.read_ahead.count > 0
