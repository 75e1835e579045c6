"""What the events of logins and connections say of an MQTT client; see node/session/client_events.py."""

from typing import TYPE_CHECKING, Final

from node.protocols.mqtt.session.stats import mechanism_of
from node.session.client_events import Handshake

if TYPE_CHECKING:
    from node.protocols.mqtt.session.session import MqttSession

_VERSIONS: Final = {3: "{3,1,0}", 4: "{3,1,1}", 5: "{5,0}"}


def handshake_of(session: "MqttSession") -> Handshake:
    family = "Web MQTT" if session.is_websocket else "MQTT"
    return Handshake(
        f"{{'{family}',{_VERSIONS[session.mqtt.version]}}}",
        mechanism_of(session),
        {"client_id": session.client_id},
        session.mqtt.keep_alive_s,
    )
