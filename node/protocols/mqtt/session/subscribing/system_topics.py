"""Sends one client the topics below `$SYS/broker` that its filters match.

They go from its node straight to its socket, at QoS 0: they are never routed, queued or stored. The timer is the
client's own, so a node without such a subscriber does nothing.
"""

from collections.abc import Sequence
from functools import reduce

from node.broker.topics.names import matches
from node.broker.topics.subscriptions import Subscription
from node.limits import NEVER_MS
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery.options import Options, merged
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.system_metrics import TOPICS


class SystemTopics:
    """To the client they look like retained messages that are published whenever they have changed."""

    __slots__ = ("_last_payloads", "_outbound", "_topics_by_filter", "timer_due_ms")

    def __init__(self, outbound: Outbound) -> None:
        self._outbound = outbound
        self._topics_by_filter: dict[str, list[str]] = {}  # by filter; none is empty
        self._last_payloads: dict[str, bytes] = {}  # the last payload, by topic
        self.timer_due_ms = NEVER_MS

    def add(self, topic_filter: str) -> None:
        if topics := [topic for topic in TOPICS if matches(topic_filter, topic)]:
            self._topics_by_filter[topic_filter] = topics
            self._set_timer()

    def remove(self, topic_filter: str) -> None:
        self._topics_by_filter.pop(topic_filter, None)
        if not self._topics_by_filter:
            self.close()

    def close(self) -> None:
        self._outbound.session.context.timers.drop(self)

    def send_retained(self, wanted: Sequence[tuple[str, Subscription]]) -> None:
        """Send the present values for the filters of a SUBSCRIBE."""
        found = [(topic, each) for name, each in wanted for topic in self._topics_by_filter.get(name, ())]
        if not (found and self._may_write()):
            return
        session = self._outbound.session
        payloads = session.service.system_metrics.payloads(session.vhost)
        for topic, subscription in found:
            self._send(topic, payloads[topic], subscription._replace(retain_as_published=True))

    def on_timer(self, _now_ms: int) -> None:
        session = self._outbound.session
        if session.ended:
            return
        self._set_timer()
        if not self._may_write():
            return
        by_topic: dict[str, list[Subscription]] = {}
        for topic_filter, topics in self._topics_by_filter.items():
            for topic in topics:
                by_topic.setdefault(topic, []).append(session.filters[topic_filter])
        payloads = session.service.system_metrics.payloads(session.vhost)
        for topic, (first, *others) in by_topic.items():
            if self._last_payloads.get(topic) != payloads[topic]:
                self._send(topic, payloads[topic], reduce(merged, others, Options(*first)))

    def _set_timer(self) -> None:
        session = self._outbound.session
        session.context.timers.after(session.service.options.sys_interval_s * 1000, self, session)

    def _may_write(self) -> bool:
        """A client that does not read misses a round, and gets the newer values in a later one."""
        session = self._outbound.session
        return session.mqtt.is_open and session.writable and session.budget_bytes > 0

    def _send(self, topic: str, payload: bytes, options: Subscription | Options) -> None:
        if self._outbound.readable.allows_system_topic(topic):
            self._last_payloads[topic] = payload
            self._outbound.write(Header(topic, retain=True), [payload], (), options)
