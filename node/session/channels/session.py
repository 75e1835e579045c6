"""A connection whose client works through channels, from its login to its end.

It gives the events of a channel to its `ClientChannel`, and bounds the channels. At the end it waits for them, and for
the groups to release what the client held.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from cluster.types import METADATA_GROUP
from node.broker.metadata.accounts.limits import CHANNELS, is_reached, too_many_channels
from node.broker.metadata.records import Scope
from node.broker.queues import commands
from node.connection.lifecycle import LOGGING_IN, ConnectionClosed, ConnectionClosing
from node.errors import AmqpError, InternalError, ResourceError
from node.message.channel_events import ChannelClosed, ChannelClosing, GapsLeft, Publish, Request, Settle
from node.message.codec import totals
from node.session.access import login
from node.session.access.readers import ReadPermission
from node.session.channels import events
from node.session.channels.channel import ClientChannel
from node.session.clients import client_events
from node.session.clients.client import ClientSession, Row
from node.session.context import SessionContext
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control import charges
from node.session.flow_control.accounting import RUN_BYTES
from node.session.monitoring.stats import consumer_row
from node.session.pending_requests import Script, Task


class SessionWithChannels[Channel: ClientChannel, EventT](ClientSession):
    """`channels` are by their ids. `EventT` is the closed union of the events that only its protocol has."""

    __slots__ = ("_is_clean_close", "channels")

    def __init__(self, context: SessionContext, conn: int, **client: Any) -> None:
        """The arguments are those of `ClientSession`."""
        super().__init__(context, conn, **client)
        self.channels: dict[int, Channel] = {}
        self._is_clean_close: bool | None = None  # as `_leave` was told; None: the client stays

    @abstractmethod
    def _control(self, event: EventT) -> None: ...

    def _word_refusal(self, error: AmqpError) -> AmqpError:
        """The error with which a refused login closes the connection."""
        return error

    # Events

    def receive(self, data: bytes) -> None:
        self.received_bytes += len(data)
        received = self.core.receive_data(data, self.node.clock.now_ms)
        partial_bytes = self.core.partial_bytes
        if partial_bytes != self.partial_bytes and not self.ended:
            self.context.input_budget.reserve(self, partial_bytes)
        self.handle(received)
        if self.expanded_bytes or self.core.has_backlog:
            self.context.expansions.settle(self)

    def handle(self, received: Iterable[Any]) -> None:
        for event in received:
            if self.ended:
                break
            kind = type(event)
            if kind is Publish or kind is Settle or kind is Request:
                channel: ClientChannel | None = event.channel.session
                if channel is None:
                    continue
                if kind is Publish:
                    published, size_bytes, _ = totals(event.runs)
                    size_bytes += RUN_BYTES * len(event.runs)
                    if not self.context.pressure.charge(self, size_bytes, published=published):
                        break
                else:
                    self.bulk_detector = None
                channel.handle(event)
            else:
                self.bulk_detector = None
                self._handle_other(event)
                self.set_timer()
        if self.conn not in self.context.dirty and self.core.has_output:
            self.touch()

    def _handle_other(
        self, event: EventT | GapsLeft | ChannelClosing | ChannelClosed | ConnectionClosing | ConnectionClosed
    ) -> None:
        """The core reads ahead, so a channel may have ended before its last events."""
        match event:
            case GapsLeft(channel, run_count):
                if channel.session is not None:
                    holders = (each.progress for each in channel.session.holders.values())
                    self.context.windows.charge_gaps(self, holders, run_count)
            case ChannelClosing(channel):
                if channel.session is not None:
                    channel.session.handle(event)
            case ChannelClosed(channel):
                if channel.session is not None:
                    channel.session.lose()
            case ConnectionClosing(error):
                self._leave(is_clean=error is None)
            case ConnectionClosed(reason):
                self.log(reason)
                self.lose()
            case own:
                self._control(own)

    # The login

    def log_in(self, check: Callable[[Task], Script], accept: Callable[[], None]) -> None:
        """Decide on a step of the login, for which the core is LOGGING_IN. `check` refuses it by raising AmqpError."""
        self.requests.run(self._log_in, check, accept, session=self)

    def _log_in(self, task: Task, check: Callable[[Task], Script], accept: Callable[[], None]) -> Script:
        try:
            yield from check(task)
        except login.LoginFailed:
            refusal: AmqpError | None = login.LoginFailed("the login is refused")
        except AmqpError as error:
            error.drop_traceback()
            self.log(error.text)
            refusal = error
        else:
            refusal = None
        self.core.now_ms = self.node.now_ms()
        if refusal is not None:
            self.fail(self._word_refusal(refusal))
        elif self.core.state is LOGGING_IN:
            accept()
            self.receive(b"")
            self.set_timer()

    def enter(self, task: Task, vhost: str) -> Script:
        """Let an authenticated client into a vhost. Raises NotAllowed."""
        yield from login.admit(task, self, vhost)
        login.enter(self, vhost)
        self.reset_plans()

    # Channels

    def admit_channel(self) -> AmqpError | None:
        """Charge a new channel. Returns why there may be none."""
        limits = self.node.metadata.limits.of(Scope.USER, self.user)
        if is_reached(limits, CHANNELS, self.context.channel_counts.get(self.user, 0)):
            return too_many_channels(self.user, limits[CHANNELS])
        refusal = self.context.memory.take(self, charges.CHANNEL)
        return ResourceError(refusal) if refusal else None

    def add_channel(self, channel: Channel) -> None:
        """It is admitted, and its `on_end` is `channel_closed`."""
        channel.wire.session = self.channels[channel.id] = channel
        self.count_channel(channel.id, channel.wire.number)

    def count_channel(self, channel_id: int, number: int) -> None:
        """For limits, stats and events. A protocol may count something else than its `ClientChannel`s."""
        self.context.count_channel(self.user, 1)
        self.churn.channel_created += 1
        events.channel_created(self, channel_id, number)

    def uncount_channel(self, channel_id: int, number: int) -> None:
        """Undo `admit_channel` and `count_channel`."""
        self.context.count_channel(self.user, -1)
        self.context.memory.release(self, charges.CHANNEL)
        self.churn.channel_closed += 1
        events.channel_closed(self, channel_id, number)

    def channel_closed(self, channel: ClientChannel) -> None:
        """Remove a channel that has ended, and free what the groups hold for it."""
        if self.channels.pop(channel.id, None) is None:
            return
        self.context.counters.publishers[self.protocol_label] -= channel.traffic.publish > 0
        channel.free(is_awaited=False)
        self._forget_channel(channel)
        self._finish_when_done()

    def _forget_channel(self, channel: ClientChannel) -> None:
        self.uncount_channel(channel.id, channel.wire.number)

    @property
    def consumes(self) -> bool:
        return any(channel.consumers or channel.getters for channel in self.channels.values())

    def is_known_to(self, group: int) -> bool:
        return any(group in channel.groups for channel in self.channels.values())

    def read_permissions(self) -> Iterator[ReadPermission]:
        for channel in self.channels.values():
            yield from channel.read_permissions()

    def consumers(self) -> Iterator[ClientConsumer]:
        for channel in list(self.channels.values()):
            yield from list(channel.consumers.values())

    def consumer_row(self, consumer: ClientConsumer) -> Row:
        channel = consumer.writer
        assert isinstance(channel, ClientChannel)
        holder = channel.holders[consumer.id]
        return consumer_row(self, consumer, holder.queue, holder.options, channel_number=channel.wire.number)

    # The end

    def fail(self, error: AmqpError) -> None:
        if self.ended:
            self._send_close()  # `close` may still wait
        else:
            if isinstance(error, InternalError):
                self.report_fault(error)
            self.core.fail(error)
            self.touch()
            self.set_timer()
        self._abandon()

    def close(self, error: AmqpError, timeout_ms: int) -> None:
        was_leaving = self.core.is_leaving
        self.core.close_later(error, self.node.now_ms() + timeout_ms)
        self.touch()
        self.set_timer()
        if not was_leaving:  # otherwise it waits for the groups already
            self.requests.run(self._close_when_released, session=self)

    def _close_when_released(self, task: Task) -> Script:
        groups = {group: None for channel in self.channels.values() for group in channel.groups}
        may_own, channels = self.has_metadata_state, list(self.channels)
        self._abandon()
        # A group applies the commands of a node in order, so these replies follow all that was just released.
        for group in groups:
            self.context.moves.diversions.submit_close(
                channels, group, commands.sync_point(task.request(group))
            )
        if may_own:
            self.close_in_metadata(task.request(METADATA_GROUP))
        for _ in range(len(groups) + may_own):
            yield
        self._send_close()

    def _send_close(self) -> None:
        if self.core.is_leaving:
            self.core.finish()
            self.touch()
            self.set_timer()

    def _abandon(self) -> None:
        """End the session and its channels, without finishing their requests."""
        self.end()
        channels = list(self.channels.values())
        for channel in channels:
            channel.silence()
        for channel in channels:
            channel.end()
        self._finish_when_done()

    def lose(self) -> None:
        self.context.timers.drop(self)
        if self.ended:
            self.core.lose()  # `close` may still wait
            return
        self.end()
        self.core.lose()
        for channel in list(self.channels.values()):
            channel.lose()
        self._finish_when_done()

    def end(self) -> None:
        if not self.ended and self.vhost:
            client_events.connection_closed(self)
        super().end()

    def _leave(self, *, is_clean: bool) -> None:
        """Close the connection when all channels have executed their earlier requests.

        `is_clean`: the client has asked for that, and its answer waits until the groups have released what it held.
        """
        self.context.closes.run(self, partial(SessionWithChannels._close_channels, is_clean=is_clean))

    def _close_channels(self, *, is_clean: bool) -> None:
        if self.ended:
            return
        self._is_clean_close = is_clean
        channels = list(self.channels.values())
        for channel in channels:
            channel.handle(ChannelClosing(channel.wire, None) if is_clean else ChannelClosed(channel.wire))
        if not channels:
            self._finish_when_done()

    def _finish_when_done(self) -> None:
        """If the connection is to end and no channel is left: delete its exclusive queues, then finish."""
        if self.channels or (not self.ended and self._is_clean_close is None):
            return
        if self.has_metadata_state and self._is_clean_close and not self.ended:
            self.requests.run(self._finish_when_deleted, session=self)
        else:
            self._finish()

    def _finish_when_deleted(self, task: Task) -> Script:
        self.close_in_metadata(task.request(METADATA_GROUP))
        yield
        self._finish()

    def _finish(self) -> None:
        if self.has_metadata_state:  # perhaps again: it was counted for a new limit while it was closing
            self.close_in_metadata()
        if not self.ended:
            self.end()
            self._send_close()
