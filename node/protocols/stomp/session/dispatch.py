"""Executes the steps of a connection, each when all before it have taken effect."""

from typing import assert_never

from node.broker.queues import commands
from node.errors import AmqpError
from node.protocols.stomp.connection.events import (
    Abort,
    AwaitSettled,
    ChargeTransaction,
    Commit,
    Disconnect,
    FrameAction,
    OpenTempQueue,
    Subscribe,
    Unsubscribe,
)
from node.protocols.stomp.session.channel import StompChannel
from node.protocols.stomp.session.subscribing import open_temp_queue, subscribe, unsubscribe
from node.session.channels.commit import commit
from node.session.channels.transaction import Transaction
from node.session.pending_requests import Script, Task


def start(channel: StompChannel, step: FrameAction) -> None:
    match step.action:
        case AmqpError() as error:
            channel.fail(error)
        case Disconnect():
            channel.leave()
        case AwaitSettled(deliveries):
            group = channel.holders[deliveries[0][0]].group  # one frame concerns one subscription
            channel.session.requests.run(_await_settled, channel, step, group, session=channel.session)
        case action:
            channel.run(_execute(channel, step, action))


def _execute(
    channel: StompChannel,
    step: FrameAction,
    action: Subscribe | Unsubscribe | OpenTempQueue | ChargeTransaction | Commit | Abort,
) -> Script:
    transactions = channel.transactions
    match action:
        case Subscribe(frame):
            yield from subscribe(channel, frame)
        case Unsubscribe(frame):
            yield from unsubscribe(channel, frame)
        case OpenTempQueue(destination, queue):
            yield from open_temp_queue(channel, destination, queue)
        case ChargeTransaction(name, size_bytes):
            if name not in transactions:
                transactions[name] = Transaction(channel.session, channel.session.fail)
            transactions[name].keep([], size_bytes)
            transactions[name].check()
        case Commit(name, settled):
            transactions[name].settled[channel] = settled  # `ChargeTransaction` has charged them
            yield from commit(channel, transactions[name])
            del transactions[name]
        case Abort(name):
            transactions.pop(name).clear()
        case _:
            assert_never(action)
    channel.done(step)


def _await_settled(task: Task, channel: StompChannel, step: FrameAction, group: int) -> Script:
    """It runs beside the later frames, so a receipt on each ACK does not cost a round each."""
    channel.in_flight += 1
    channel.session.context.consumers.submit_settlements(group)
    channel.session.node.submit(group, commands.sync_point(task.request(group)))
    yield
    channel.done(step)
    channel.answer_received()
