"""The values of the topics below `$SYS/broker`, under Mosquitto's names. Each is of one vhost at this node."""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final, Protocol

from node import __version__
from node.broker.topics.names import SYSTEM_LEVEL
from node.session.context import SessionContext

SESSIONS_PER_CACHE_MS: Final = 20
"""A count of the sessions is used again for a millisecond for so many of them, so it takes under 1 % of the time."""

_METRICS: Final = {
    "version": "version",
    "uptime": "uptime",
    "clients/connected": "clients",
    "clients/active": "clients",
    "clients/total": "clients",
    "subscriptions/count": "filters",
    "messages/received": "received",
    "messages/sent": "sent",
    "publish/messages/received": "received",
    "publish/messages/sent": "sent",
    "load/messages/received/1min": "received_rate",
    "load/messages/sent/1min": "sent_rate",
    "load/publish/received/1min": "received_rate",
    "load/publish/sent/1min": "sent_rate",
}
TOPICS: Final = tuple([f"{SYSTEM_LEVEL}/broker/{name}" for name in _METRICS])


class CountedSession(Protocol):
    vhost: str

    @property
    def filters(self) -> Mapping[str, object]: ...


class SystemMetrics:
    """Computes them only when it is asked. `sessions` is a live view of the node's MQTT clients."""

    def __init__(self, context: SessionContext, sessions: Collection[CountedSession]) -> None:
        self._context = context
        self._sessions = sessions
        self._started_ms = self._recount_due_ms = context.node.now_ms()
        self._client_counts: Counter[str] = Counter()
        self._filter_counts: Counter[str] = Counter()

    def payloads(self, vhost: str) -> dict[str, bytes]:
        """By topic."""
        now_ms = self._context.node.now_ms()
        if now_ms >= self._recount_due_ms:
            self._recount_sessions(now_ms)
        counted = self._context.counters.vhost(vhost).counted(now_ms)
        metrics = {
            "version": f"warren version {__version__}",
            "uptime": f"{(now_ms - self._started_ms) // 1000} seconds",
            "clients": str(self._client_counts[vhost]),
            "filters": str(self._filter_counts[vhost]),
        }
        for name, kinds in (("received", ("publish",)), ("sent", ("deliver", "deliver_no_ack"))):
            found = [counted[kind] for kind in kinds if kind in counted]
            metrics[name] = str(sum([total for total, _ in found]))
            metrics[f"{name}_rate"] = f"{60 * sum([rate for _, rate in found]):.2f}"
        return {topic: metrics[name].encode() for topic, name in zip(TOPICS, _METRICS.values(), strict=True)}

    def _recount_sessions(self, now_ms: int) -> None:
        self._client_counts, self._filter_counts = Counter(), Counter()
        for session in self._sessions:
            self._client_counts[session.vhost] += 1
            self._filter_counts[session.vhost] += len(session.filters)
        self._recount_due_ms = now_ms + len(self._sessions) // SESSIONS_PER_CACHE_MS
