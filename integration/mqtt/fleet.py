"""Clients that move on to the next node whenever they lose theirs."""

import itertools
import threading
import time
from collections import Counter
from collections.abc import Sequence

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes

from integration.harness import HOST, Node
from integration.mqtt.cluster import port
from integration.mqtt.device import V5, properties

KEEP_ALIVE_S = 3
"""Of a persistent session. A clean one would lose its subscription if a busy machine delayed a ping so long."""
WINDOW = 20
"""Publishes without an answer."""
PUBLISH_EVERY_S = 0.02


class _Paho(paho.Client):
    def _messages_reconnect_reset_out(self) -> None:
        # After two attempts to connect without a CONNACK between them, paho-mqtt 2.2 sends a PUBLISH again whose
        # PUBREL it has sent. That breaks MQTT-4.3.3-6, and any broker may take it for a new message.
        for message in self._out_messages.values():
            if message.state == paho.mqtt_ms_resend_pubrel:
                message.state = paho.mqtt_ms_wait_for_pubcomp
        super()._messages_reconnect_reset_out()


class Roamer(threading.Thread):
    """Subscribes to a filter, or publishes 0, 1, 2 ... to the topic `load/{qos}/{client id}`. A number is a port."""

    def __init__(
        self,
        nodes: Sequence[Node | int],
        name: str,
        version: paho.MQTTProtocolVersion,
        qos: int,
        topic_filter: str = "",
        *,
        is_persistent: bool = True,
    ) -> None:
        super().__init__(name=name, daemon=True)
        self.qos = qos
        self.topic = f"load/{qos}/{name}"
        self.burst = 0
        """Messages that it publishes at once."""
        self.is_ready = False
        self.sent = 0
        self.acknowledged = 0
        self.refusals: list[str] = []
        self.sessions_present: list[bool] = []
        """What each CONNACK said."""
        self.received: Counter[tuple[str, int]] = Counter()
        self._ports = itertools.cycle([port(each) if isinstance(each, Node) else each for each in nodes])
        self._filter = topic_filter
        self._keep_alive_s = KEEP_ALIVE_S if is_persistent else 600
        self._is_ending = False
        self._session = {}
        if version == V5 and is_persistent:
            expiry = properties(PacketTypes.CONNECT, SessionExpiryInterval=3600)
            self._session = {"clean_start": False, "properties": expiry}
        self._client = _Paho(
            CallbackAPIVersion.VERSION2,
            name,
            clean_session=None if version == V5 else not is_persistent,
            protocol=version,
        )
        self._client.max_inflight_messages = 0
        self._client.on_connect = self._on_connect
        self._client.on_subscribe = self._on_subscribe
        self._client.on_publish = self._on_publish
        self._client.on_message = lambda _client, _data, got: self.received.update(
            [(got.topic, int(got.payload))]
        )

    def stop(self) -> None:
        self._is_ending = True
        self.join()

    def run(self) -> None:
        while not self._is_ending:
            try:
                self._client.connect(HOST, next(self._ports), self._keep_alive_s, **self._session)
                self._use_connection()
            except OSError:
                pass
            time.sleep(0.05)
        self._client.disconnect()
        self._client._reset_sockets()  # paho leaves this to the garbage collector

    def _use_connection(self) -> None:
        due = 0.0
        while not self._is_ending and self._client.loop(PUBLISH_EVERY_S) == paho.MQTT_ERR_SUCCESS:
            has_room = self._client.is_connected() and self.sent - self.acknowledged < WINDOW
            if has_room and time.monotonic() >= due:
                due = time.monotonic() + PUBLISH_EVERY_S
                for _ in range(self.burst):
                    self.sent += 1
                    self._client.publish(self.topic, self.sent - 1, self.qos)

    def _on_connect(self, _client, _data, flags, reason, _properties) -> None:
        if reason.is_failure:
            self.refusals.append(f"CONNACK: {reason}")
            return
        self.sessions_present.append(flags.session_present)
        if not self._filter:
            self.is_ready = True
        elif not self.is_ready:
            self._client.subscribe(self._filter, self.qos)

    def _on_subscribe(self, _client, _data, _id, reasons, _properties) -> None:
        self.is_ready = not reasons[0].is_failure

    def _on_publish(self, _client, _data, _id, reason, _properties) -> None:
        self.acknowledged += 1
        if reason.is_failure:
            self.refusals.append(f"publish: {reason}")
