"""What only the node of an MQTT connection knows of its session.

A query names each session by its client id, its connection and its uid, so its cost does not grow with the node's
clients.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.mqtt.session.stats import protocol_of

FILTERS_MAX: Final = 2000
"""After so many filters, a response has no further session."""


def connections(service: MqttService, named: list[Any], name_of: Callable[[int], str]) -> Iterator[Any]:
    """A client id and its connection, for each session that is still here."""
    for client_id, session in _find(service, named):
        if session is not None:
            row = {"name": name_of(session.conn), "protocol": protocol_of(session)}
            yield client_id, row | {"subscription_count": len(session.filters)}


def filters(service: MqttService, named: list[Any]) -> Iterator[Any]:
    """For each session, its client id with None, and then with each filter and its packed options."""
    count = 0
    for client_id, session in _find(service, named):
        if count >= FILTERS_MAX:
            return
        yield client_id, None
        for topic_filter, subscription in (dict(session.filters) if session is not None else {}).items():
            count += 1
            yield client_id, (topic_filter, subscription.pack())


def _find(service: MqttService, named: list[Any]) -> Iterator[tuple[str, MqttSession | None]]:
    for client_id, connection, uid in named:
        session = service.sessions.get(connection)
        yield client_id, session if session is not None and session.uid == uid else None
