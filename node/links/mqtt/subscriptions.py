"""Gives a session the filters that its bridge wants, and removes those that it once wanted.

Each filter has a packet of its own, because brokers limit the filters of a packet without saying so.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations, cycle
from typing import Final

from node.links.connection import REQUEST_TIMEOUT_MS
from node.links.mqtt import packets
from node.links.mqtt.client import MqttClient
from node.links.mqtt.notices import Notices
from node.links.mqtt.overlaps import FilterPrecedence, covering_filters, overlap
from node.protocols.mqtt.wire.properties import SUBSCRIPTION_ID_AVAILABLE

RETRY_MS: Final = 10_000
"""After a refusal: the permissions may have changed."""
COVER_TRIES_MAX: Final = 3
"""Some brokers refuse a filter by ending the connection."""
_PACKET_IDS: Final = range(0xF000, 0x10000)
"""Above those of messages."""

ROUND_MS: Final = 10_000
ROUND_BYTES_MAX: Final = 96 << 10
"""Of the guesses in that time. They cover all filters of a topic with eight levels."""
TOTAL_BYTES_MAX: Final = 512 << 10
"""Until the bridge starts again. A broker may have filters that no client can remove."""
GUESS_OVERHEAD_BYTES: Final = 64
TOPIC_SIZE_MAX: Final = 4_096
"""In characters. The filters of a longer one might not fit into a packet."""


class FilterGuesser:
    """Finds the filters that a session has from an unknown predecessor, so that they can be removed.

    MQTT cannot list them, and Clean Start would discard the messages that wait for the bridge. But a message that no
    known filter matches shows that there is one, and only few filters match a topic: each level is the topic's or `+`,
    and `#` may stand for the rest. Unsubscribing from a filter that the session lacks does nothing.

    It names no filter twice.
    """

    def __init__(self) -> None:
        self._guessed: set[str] = set()
        self._spent_bytes = self._bytes_max = self._round_end_ms = 0

    def guess(self, topic: str, now_ms: int) -> Iterator[str]:
        if now_ms >= self._round_end_ms:
            self._round_end_ms = now_ms + ROUND_MS
            self._bytes_max = min(self._spent_bytes + ROUND_BYTES_MAX, TOTAL_BYTES_MAX)
        if topic in self._guessed or len(topic) > TOPIC_SIZE_MAX:
            return
        for topic_filter in _filters_matching(topic):
            if self._spent_bytes >= self._bytes_max:
                return
            if topic_filter not in self._guessed:
                self._guessed.add(topic_filter)
                self._spent_bytes += len(topic_filter) + GUESS_OVERHEAD_BYTES
                yield topic_filter


class Subscriptions:
    """It asks in rounds, so a filter is removed only when those that replace it are there.

    Args:
        wanted: the QoS of each filter.
        former: all others that the session may have. MQTT cannot list them.
    """

    def __init__(self, wanted: Mapping[str, int], former: Iterable[str], notices: Notices) -> None:
        self.precedence = FilterPrecedence(wanted)
        self._wanted = self._planned = wanted
        self._covering_filters = covering_filters(wanted)
        self._failures_by_filter = dict.fromkeys(self._covering_filters, 0)  # since each was last granted
        self._known_filters = dict.fromkeys(former)
        self._former_filters = tuple(self._known_filters)  # their messages may still wait
        self._guesser = FilterGuesser()
        self._guessed_filters: list[str] = []  # to be removed
        self._notices = notices
        self._has_identifiers = False  # the broker
        self._granted_filters: dict[str, int] = {}  # with their identifiers
        self._refusals: dict[str, str] = {}
        self._declined_filters: set[str] = set()  # refused, and not to be asked for until the next retry
        self._requests: dict[int, tuple[str, int]] = {}
        self._packet_ids = cycle(_PACKET_IDS)
        self._asked_ms = 0

    @property
    def filters(self) -> list[str]:
        """All that the session may have."""
        return list({**self._planned, **self._known_filters})

    @property
    def is_busy(self) -> bool:
        return bool(self._requests)

    @property
    def refusal(self) -> str:
        return next((text for each, text in self._refusals.items() if each in self._planned), "")

    def covers(self, topic: str) -> bool:
        """Whether a topic that no wanted filter matches comes by one that stands for several."""
        return any(each not in self._wanted and overlap(topic, each) for each in self._planned)

    def note_stray(self, topic: str) -> None:
        """A message has come for which the bridge has no filter, so the session may have an unknown one."""
        if not any(overlap(topic, each) for each in self._former_filters):
            self._guessed_filters += self._guesser.guess(topic, self._notices.now_ms())

    def remove(self, client: MqttClient, filters: Iterable[str]) -> None:
        """Nothing waits for the answers."""
        for each in filters:
            client.write(packets.unsubscribe(client.version, next(self._packet_ids), each))

    def connected(self, client: MqttClient, connack: packets.Answer) -> None:
        """In 3.1.1 a filter that is subscribed again brings all its retained messages again."""
        for topic_filter, _ in self._requests.values():
            self._count_failure(client, topic_filter, 1)
        self._requests.clear()
        self._declined_filters.clear()
        is_v5 = client.version == packets.V5
        if is_v5 or not connack.is_present:
            self._granted_filters.clear()
        is_offered = bool(connack.values.get(SUBSCRIPTION_ID_AVAILABLE, 1))
        self._has_identifiers = is_v5 and (is_offered or client.uri.is_local)
        self._send_next_changes(client)

    def fetch_retained(self, client: MqttClient, filters: Sequence[str]) -> None:
        present = [each for each in filters if each in self._granted_filters]
        for each in filters:
            self._subscribe(client, each, self._subscription_id(each, present), wants_retained=True)

    def answered(self, client: MqttClient, answer: packets.Answer) -> None:
        """Take SUBACK or UNSUBACK."""
        if answer.packet_id not in self._requests:
            return
        topic_filter, identifier = self._requests.pop(answer.packet_id)
        self._granted_filters.pop(topic_filter, None)
        if answer.is_refusal:
            self._declined_filters.add(topic_filter)
        if topic_filter not in self._planned:
            if answer.is_refusal:
                self._notices.add(f"{client.uri} keeps the old filter {topic_filter!r}: {answer.text}")
            else:
                del self._known_filters[topic_filter]
        elif answer.is_refusal:
            self._refusals[topic_filter] = f"{client.uri} refuses the filter {topic_filter!r}: {answer.text}"
            self._count_failure(client, topic_filter, COVER_TRIES_MAX)
        else:
            self._granted_filters[topic_filter], self._failures_by_filter[topic_filter] = identifier, 0
            self._refusals.pop(topic_filter, None)
            if answer.reason < self._planned[topic_filter]:
                self._notices.add(f"{client.uri} grants only QoS {answer.reason} for {topic_filter!r}")
            elif topic_filter not in self._wanted:
                self._notices.add(
                    f"{client.uri} has no subscription identifiers, so it sends all of {topic_filter!r} "
                    "for the filters that overlap: to save traffic, use filters that do not"
                )
        if not self._requests:
            self._send_next_changes(client)

    def tick(self, client: MqttClient, now_ms: int) -> None:
        guessed, self._guessed_filters = self._guessed_filters, []
        self.remove(client, [each for each in guessed if each not in self._planned])
        if self._requests and now_ms > self._asked_ms + REQUEST_TIMEOUT_MS:
            client.fail(f"a subscription has had no answer for {REQUEST_TIMEOUT_MS // 1000} s")
        elif not self._requests and now_ms > self._asked_ms + RETRY_MS:
            self._asked_ms = now_ms
            self._declined_filters.difference_update(self._planned)
            self._send_next_changes(client)

    def _send_next_changes(self, client: MqttClient) -> None:
        """Begin the next round, if anything is left to change. An identifier needs the answers for its superiors."""
        planned = self._plan()
        for each in [
            each
            for each in self._granted_filters
            if each in planned and planned[each] != self._planned.get(each)
        ]:
            del self._granted_filters[each]
        self._planned, granted = planned, self._granted_filters
        unanswered = planned.keys() - granted.keys() - self._declined_filters
        for each in planned:
            if each not in self._declined_filters and unanswered.isdisjoint(
                self.precedence.outranking_filters.get(each, ())
            ):
                identifier = self._subscription_id(each, granted)
                if granted.get(each) != identifier:
                    self._subscribe(client, each, identifier)
        for each in () if self._requests else self._known_filters:
            if each not in planned and each not in self._declined_filters:
                client.write(packets.unsubscribe(client.version, self._request(each, 0), each))

    def _plan(self) -> Mapping[str, int]:
        if self._has_identifiers:
            return self._wanted
        planned: dict[str, int] = {}
        for cover, members in self._covering_filters.items():
            own = {each: self._wanted[each] for each in members}
            planned |= (
                {cover: max(own.values())} if self._failures_by_filter[cover] < COVER_TRIES_MAX else own
            )
        return planned

    def _count_failure(self, client: MqttClient, cover: str, tries: int) -> None:
        if not self._has_identifiers and len(self._covering_filters.get(cover, ())) > 1:
            self._failures_by_filter[cover] += tries
            if self._failures_by_filter[cover] >= COVER_TRIES_MAX and cover not in self._wanted:
                self._notices.add(
                    f"{client.uri} refuses {cover!r} in place of the filters that overlap, "
                    "so their messages can arrive twice: permit it there, and restart the bridge"
                )

    def _subscription_id(self, topic_filter: str, present: Iterable[str]) -> int:
        return self.precedence.identify(topic_filter, present) if self._has_identifiers else 0

    def _subscribe(
        self, client: MqttClient, topic_filter: str, identifier: int, *, wants_retained: bool = False
    ) -> None:
        self._known_filters[topic_filter] = None
        packet_id, qos = self._request(topic_filter, identifier), self._planned[topic_filter]
        client.write(
            packets.subscribe(
                client.version,
                packet_id,
                topic_filter,
                qos,
                identifier=identifier,
                wants_retained=wants_retained,
            )
        )

    def _request(self, topic_filter: str, identifier: int) -> int:
        packet_id, self._asked_ms = next(self._packet_ids), self._notices.now_ms()
        self._requests[packet_id] = (topic_filter, identifier)
        return packet_id


def _filters_matching(topic: str) -> Iterator[str]:
    """Those with the fewest `+` come first, and the topic itself behind the others that have none."""
    levels = topic.split("/")
    shapes = [(count, ["#"]) for count in range(len(levels) + 1)] + [(len(levels), [])]
    for plus_count in range(len(levels) + 1):
        for count, end in shapes:
            for places in combinations(range(count), plus_count):
                yield "/".join([*["+" if at in places else levels[at] for at in range(count)], *end])
