"""Gives a session the filters that its bridge wants, and removes those that it once wanted.

Each filter has a packet of its own, because brokers limit the filters of a packet without saying so.
"""

from collections.abc import Iterable, Mapping
from itertools import cycle
from typing import Final

from node.links.mqtt import packets
from node.links.mqtt.client import REQUEST_MS, MqttClient
from node.links.mqtt.notices import Notices

RETRY_MS: Final = 10_000
"""After a refusal: the rights may have changed."""
_PACKET_IDS: Final = range(0xF000, 0x10000)
"""Above those of messages."""


class Subscriptions:
    """`wanted` has the QoS of each filter. MQTT cannot list a session's filters, so `former` must name all others."""

    def __init__(self, wanted: Mapping[str, int], former: Iterable[str], notices: Notices) -> None:
        self._wanted = wanted
        self._unwanted = [each for each in former if each not in wanted]
        self._notices = notices
        self._granted: set[str] = set()
        self._refusals: dict[str, str] = {}
        self._requests: dict[int, str] = {}
        self._packet_ids = cycle(_PACKET_IDS)
        self._asked_ms = 0

    @property
    def filters(self) -> list[str]:
        """All that the session may have."""
        return [*self._wanted, *self._unwanted]

    @property
    def is_busy(self) -> bool:
        return bool(self._requests)

    @property
    def refusal(self) -> str:
        return next(iter(self._refusals.values()), "")

    def connected(self, client: MqttClient, *, is_present: bool) -> None:
        """In 3.1.1 a filter that is subscribed again brings all its retained messages again."""
        self._requests.clear()
        if not is_present or client.version == packets.V5:
            self._granted.clear()
        self.subscribe(client, [each for each in self._wanted if each not in self._granted])
        for topic_filter in self._unwanted:
            client.write(packets.unsubscribe(client.version, self._request(topic_filter), topic_filter))

    def subscribe(self, client: MqttClient, filters: Iterable[str], *, wants_retained: bool = False) -> None:
        for each in filters:
            qos = self._wanted[each]
            client.write(
                packets.subscribe(
                    client.version, self._request(each), each, qos, wants_retained=wants_retained
                )
            )

    def answered(self, client: MqttClient, answer: packets.Answer) -> None:
        """Take SUBACK or UNSUBACK."""
        topic_filter = self._requests.pop(answer.packet_id, None)
        if topic_filter is None:
            return
        if topic_filter not in self._wanted:
            if answer.is_refusal:
                self._notices.add(f"{client.uri} keeps the old filter {topic_filter!r}: {answer.text}")
            else:
                self._unwanted.remove(topic_filter)
        elif answer.is_refusal:
            self._refusals[topic_filter] = f"{client.uri} refuses the filter {topic_filter!r}: {answer.text}"
        else:
            self._granted.add(topic_filter)
            self._refusals.pop(topic_filter, None)
            if answer.reason < self._wanted[topic_filter]:
                self._notices.add(f"{client.uri} grants only QoS {answer.reason} for {topic_filter!r}")

    def tick(self, client: MqttClient, now_ms: int) -> None:
        if self._requests and now_ms > self._asked_ms + REQUEST_MS:
            client.end(f"a subscription has had no answer for {REQUEST_MS // 1000} s")
        elif not self._requests and now_ms > self._asked_ms + RETRY_MS:
            self.subscribe(client, self._refusals)

    def _request(self, topic_filter: str) -> int:
        packet_id, self._asked_ms = next(self._packet_ids), self._notices.now_ms()
        self._requests[packet_id] = topic_filter
        return packet_id
