"""The table of handlers for the methods of a channel."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from node.broker.argument_tables import check_size_and_depth
from node.errors import CommandInvalid
from node.protocols.amqp091.session import consume, declare, transaction
from node.protocols.amqp091.wire import methods
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.protocols.amqp091.session.channel import ChannelSession


def _confirm_select(channel: "ChannelSession", method: methods.ConfirmSelect) -> None:
    if not method.no_wait:
        channel.send(methods.ConfirmSelectOk())


def _flow(channel: "ChannelSession", method: methods.ChannelFlow) -> None:
    channel.send(methods.ChannelFlowOk(active=method.active))


def _access(channel: "ChannelSession", _method: methods.AccessRequest) -> None:
    """Answer access.request. It is a method of AMQP 0-8, and the ticket in the answer means nothing."""
    channel.send(methods.AccessRequestOk(1))


_IMMEDIATE_HANDLERS: dict[type[methods.Method], Callable[..., None]] = {
    methods.BasicQos: consume.qos,
    methods.BasicRecover: consume.recover,
    methods.BasicRecoverAsync: consume.recover,
    methods.ConfirmSelect: _confirm_select,
    methods.ChannelFlow: _flow,
    methods.AccessRequest: _access,
    methods.TxSelect: transaction.select,
    methods.TxRollback: transaction.rollback,
}
_WAITING_HANDLERS: dict[type[methods.Method], Callable[..., Script]] = {
    methods.ExchangeDeclare: declare.exchange_declare,
    methods.ExchangeDelete: declare.exchange_delete,
    methods.ExchangeBind: declare.exchange_bind,
    methods.ExchangeUnbind: declare.exchange_unbind,
    methods.QueueDeclare: declare.queue_declare,
    methods.QueueBind: declare.queue_bind,
    methods.QueueUnbind: declare.queue_unbind,
    methods.QueuePurge: declare.queue_purge,
    methods.QueueDelete: declare.queue_delete,
    methods.BasicConsume: consume.consume,
    methods.BasicCancel: consume.cancel,
    methods.BasicGet: consume.get,
    methods.TxCommit: transaction.commit,
}

_STORING_ARGUMENTS = (
    methods.ExchangeDeclare,
    methods.ExchangeBind,
    methods.QueueDeclare,
    methods.QueueBind,
    methods.BasicConsume,
)
"""An unbind is not among them: it must be able to name any binding that an earlier release has stored."""


def start(channel: "ChannelSession", method: methods.Method) -> None:
    """Run the handler of a request. One that waits for a group runs as a script.

    Raises 503 if there is no such request, and 406 if its arguments have too many values.
    """
    channel.method = method
    immediate = _IMMEDIATE_HANDLERS.get(type(method))
    if immediate is not None:
        immediate(channel, method)
        return
    script = _WAITING_HANDLERS.get(type(method))
    if script is None:
        raise CommandInvalid("unimplemented method")
    if isinstance(method, _STORING_ARGUMENTS) and method.arguments:
        check_size_and_depth(method.arguments)
    channel.run(script(channel, method))
