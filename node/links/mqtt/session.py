"""A bridge's session at one broker. It keeps one connection, for the source of one link and the destination of another.

They must share it: No Local, which prevents echoes, holds only among the messages of one client.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Final, NamedTuple
from urllib.parse import quote

from cluster.backoff import Backoff
from node.links.interfaces import LinkContext
from node.links.link import RECONNECT_MS_MAX
from node.links.mqtt.client import MqttClient
from node.links.mqtt.destination import Limits, MqttDestination
from node.links.mqtt.message import MqttMessage
from node.links.mqtt.notices import Notices
from node.links.mqtt.overlaps import covering_filters
from node.links.mqtt.packets import Answer, Connect
from node.links.mqtt.source import MqttSource
from node.links.mqtt.subscriptions import Subscriptions
from node.links.uri import Uri
from node.protocols.mqtt.wire.packets import PacketType

MEMORY_STALL_MS_MAX: Final = 1_000
"""For so long, a PUBREL that would free memory may wait behind a large message that waits for memory."""


@dataclass(slots=True, frozen=True)
class SessionOptions:
    """The `uris` take turns. `connect` lacks the credentials, and a broker may lower the `limits`."""

    uris: Sequence[Uri]
    connect: Connect
    limits: Limits
    filters: Mapping[str, int]
    reconnect_ms: int
    drops_refused: bool


class Checkpoint(NamedTuple):
    """What the next owner must know of a session: whether it exists, and all filters that it may have.

    `in_step_at` names the session and its broker, if its open packet ids are those of the other session's deliveries.
    """

    was_opened: bool = False
    filters: Sequence[str] = ()
    in_step_at: str = ""


class SessionIntent(Enum):
    STAY = auto()
    DISCARD = auto()  # connect once more, with a clean session
    HAND_OVER = auto()  # connect once more, to remove the filters that its successor lacks
    LEAVE = auto()


_LAST_LOGINS: Final = (SessionIntent.DISCARD, SessionIntent.HAND_OVER)


class Session:
    """The `ClientEvents` of its connections. `on_read` is its bridge's, which then calls `advance` and `flush`.

    Attributes:
        error: why the last connection has ended, until the next one is open.
        is_lost: a login has shown that the broker has forgotten it. The bridge resets it.
    """

    destination: MqttDestination
    _other_session: Session

    def __init__(
        self,
        context: LinkContext,
        options: SessionOptions,
        checkpoint: Checkpoint,
        notices: Notices,
        *,
        on_read: Callable[[], None],
    ) -> None:
        self.source = MqttSource(context.budget, notices)
        self.subscriptions = Subscriptions(options.filters, checkpoint.filters, notices)
        self.on_read = on_read
        self.error = ""
        self.is_lost = False
        self._was_opened = checkpoint.was_opened
        self._context, self._options, self._notices = context, options, notices
        self._connect_packet = options.connect
        self._intent = SessionIntent.STAY
        self._unwanted_filters: Sequence[str] = ()  # by its successor
        self._client: MqttClient | None = None
        self._backoff = Backoff(options.reconnect_ms, max(options.reconnect_ms, RECONNECT_MS_MAX))
        self._ids_synced_with = checkpoint.in_step_at
        places = [self._broker_key(uri) for uri in options.uris]
        self._failures = places.index(self._ids_synced_with) if self._ids_synced_with in places else 0
        self._opened_ms = self._last_unstalled_ms = 0

    def pair(self, other: Session) -> None:
        """Call this first. It publishes what the other one receives."""
        options, self._other_session = self._options, other
        self.destination = MqttDestination(
            other.source,
            options.limits,
            self._notices,
            drops_refused=options.drops_refused,
            is_persistent=options.connect.expiry_s > 0,
        )

    @property
    def client(self) -> MqttClient | None:
        """While it is logged in."""
        return self._client if self._client is not None and self._client.is_open else None

    @property
    def checkpoint(self) -> Checkpoint:
        return Checkpoint(self._was_opened, self.subscriptions.filters, self._ids_synced_with)

    @property
    def has_left(self) -> bool:
        return self._intent is SessionIntent.LEAVE and self._client is None

    def tick(self, *, may_dial: bool) -> None:
        now_ms = self._context.now_ms()
        if self._client is not None:
            self._client.tick()
        elif (self._intent in _LAST_LOGINS or may_dial) and self._backoff.is_due(now_ms):
            self._dial()
        if (client := self.client) is not None:
            if now_ms > self._opened_ms + RECONNECT_MS_MAX:
                self._backoff.reset()
            self.subscriptions.tick(client, now_ms)
            self.destination.watch(client, now_ms)
            if not self._ids_synced_with and self.destination.are_ids_in_sync:
                self._ids_synced_with = self._broker_key(client.uri)
        if (
            client is None
            or client.intake.is_reading
            or not self._other_session.destination.awaits_source_pubrel
        ):
            self._last_unstalled_ms = now_ms
        elif self.client is not None and now_ms > self._last_unstalled_ms + MEMORY_STALL_MS_MAX:
            self._reconnect_smaller_window(client)

    def advance(self) -> bool:
        """Returns whether a link was told anything, so that either session may have more to do."""
        if (client := self.client) is not None:
            self.source.write(client, self._other_session.destination.is_free)
            # Before SUBACK, a retained message would come back as one of the broker's own.
            if not (self.subscriptions.is_busy or self.source.needs_reconnect):
                self.destination.write(client, self._context.now_ms())
        return self.source.report() | self.destination.report()

    def flush(self) -> None:
        if (client := self.client) is None:
            return
        client.flush()
        awaits_answers = (
            self.destination.awaits_answers
            or self.subscriptions.is_busy
            or self._other_session.destination.awaits_source_pubrel
        )
        client.intake.request_reading(
            is_reading=awaits_answers or not self.source.inbox, needs_answers=awaits_answers
        )
        if self.source.needs_reconnect and self.destination.is_idle:
            self._reconnect_smaller_window(client)

    def leave(self, *, is_deleted: bool) -> None:
        """It needs ticks until it `has_left`. It may be called again."""
        if self._intent is not SessionIntent.STAY:
            return
        if is_deleted:
            self.close()
            self._intent, self._connect_packet = (
                SessionIntent.DISCARD,
                replace(self._connect_packet, expiry_s=0),
            )
            self._backoff.reset()
        elif (client := self.client) is not None:
            self._intent = SessionIntent.LEAVE
            client.log_out()
        else:
            self.close()

    def hand_over(self, successor: SessionOptions) -> None:
        """Leave the session and its messages to another bridge, but not its own filters. It may be called again."""
        if self._intent not in (SessionIntent.STAY, SessionIntent.DISCARD):
            return
        kept = {*successor.filters, *covering_filters(successor.filters)}
        self._unwanted_filters = [each for each in self.subscriptions.filters if each not in kept]
        self.close()
        if self._unwanted_filters and (
            expiry_s := successor.connect.expiry_s
        ):  # else its login ends the session
            self._intent = SessionIntent.HAND_OVER
            self._connect_packet = replace(self._connect_packet, expiry_s=expiry_s)
            self._backoff.reset()

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
        self._intent, self._client = SessionIntent.LEAVE, None
        self.source.close()

    def mark_ids_unsynced(self) -> None:
        self._ids_synced_with, self.destination.inherits_packet_ids = "", False

    def _broker_key(self, uri: Uri) -> str:
        """Two URIs may lead to brokers that each have a session of this client id."""
        return f"{self._connect_packet.client_id} at {uri}"

    def _reconnect_smaller_window(self, client: MqttClient) -> None:
        self._connect_packet = replace(
            self._connect_packet, receive_max=self._connect_packet.receive_max // 4 or 1
        )
        client.log_out()

    def _dial(self) -> None:
        uri = self._options.uris[self._failures % len(self._options.uris)]
        user, password = uri.user, uri.password
        if uri.is_local:
            if password is None:
                user, password = self._context.local_login()
            user = ":".join(
                [quote(each or "", safe="", errors="surrogateescape") for each in (uri.vhost, user)]
            )
        elif uri.vhost is not None:
            user = f"{uri.vhost}:{user}"
        connect = replace(self._connect_packet, user=user, password=password)
        self._client = MqttClient(self._context, uri, connect, self)

    # -- ClientEvents

    def on_message(self, message: MqttMessage) -> None:
        self.source.receive(message)

    def on_answer(self, answer: Answer) -> None:
        client = self._client
        assert client is not None
        if self._intent in _LAST_LOGINS:
            self._intent = SessionIntent.LEAVE
            self.subscriptions.remove(client, self._unwanted_filters)
            client.log_out()
        elif answer.kind is PacketType.CONNACK:
            self._on_connack(client, answer)
        elif answer.kind is PacketType.PUBREL:
            self.source.release(client, answer.packet_id)
        elif answer.kind in (PacketType.SUBACK, PacketType.UNSUBACK):
            self.subscriptions.answered(client, answer)
        else:
            self.destination.answered(client, answer)

    def on_end(self, reason: str) -> None:
        assert self._client is not None
        uri, self._client = self._client.uri, None
        if not reason:
            return
        if not self.error and (oldest := self.destination.oldest) is not None:
            reason += f"; {oldest.title} was under way"
        self.error = f"{uri}: {reason}"
        self._failures += 1
        self._backoff.start(self._context.now_ms())

    def _on_connack(self, client: MqttClient, connack: Answer) -> None:
        wanted, is_present = self._options.limits, connack.is_present
        limits = wanted.within(connack)
        is_lost = self._was_opened and self._connect_packet.expiry_s > 0 and not is_present
        remarks = {
            "has lost the bridge's session, with any messages that waited there": is_lost,
            f"takes at most QoS {limits.qos_max}": limits.qos_max < wanted.qos_max,
            "retains nothing, so messages lose that flag": limits.retains != wanted.retains,
        }
        if texts := [text for text, is_true in remarks.items() if is_true]:
            self._notices.add(f"{client.uri} {', and '.join(texts)}")
        self.error, self._opened_ms = "", self._context.now_ms()
        self._was_opened, self.is_lost = True, self.is_lost or is_lost
        if not is_present or self._ids_synced_with != self._broker_key(client.uri):
            self.mark_ids_unsynced()
            self._other_session.mark_ids_unsynced()
        self.source.connected(is_present=is_present)
        self.destination.connected(limits, connack)
        self.subscriptions.connected(client, connack)
