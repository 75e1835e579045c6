"""What the events of logins and connections say of an MQTT client; see node/session/client_events.py."""

from typing import Final

from node.protocols.mqtt.session.client import MqttClient
from node.session.client_events import Handshake

_VERSIONS: Final = {3: "{3,1,0}", 4: "{3,1,1}", 5: "{5,0}"}


def handshake_of(session: MqttClient) -> Handshake:
    family = "Web MQTT" if session.is_websocket else "MQTT"
    return Handshake(
        f"{{'{family}',{_VERSIONS[session.mqtt.version]}}}",
        session.mechanism,
        {"client_id": session.client_id},
        session.mqtt.keep_alive_s,
    )
