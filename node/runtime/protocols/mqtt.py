"""MQTT on a node: its ports, its options from the settings, and its services."""

from functools import partial
from typing import Final

from node.config.settings import Config
from node.net.websocket.endpoint import Endpoint
from node.protocols.mqtt.options import MqttOptions
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
lazy from node.control.mqtt.eviction import MqttSessions
lazy from node.control.mqtt.leader import MqttLeader, will_jobs
lazy from node.core import NodeCore
lazy from node.protocols.mqtt.session.service import MqttService
lazy from node.protocols.mqtt.session.session import MqttSession
lazy from node.session.clients.client import SessionFactory
lazy from node.session.control_loop import Service


def mqtt_services(options: MqttOptions, core: NodeCore) -> list[Service]:
    service = MqttService(options, core.frontend)
    core.loops.leader_tasks.add(will_jobs(service))
    eviction = core.loops.eviction
    eviction.kinds.append(MqttSessions(service, core.host, core.shards, core.loops.auditor, eviction.losses))
    return [service, MqttLeader(core.host.directory, core.metadata, core.shards, service)]


def _sessions(_config: Config, core: NodeCore, port: ClientPort) -> SessionFactory:
    return partial(MqttSession, service=core.service(MqttService), is_websocket=port.websocket is not None)


def _reconfigure(config: Config, core: NodeCore) -> None:
    core.service(MqttService).options = _options(config)


def web_endpoint(config: Config) -> Endpoint:
    return Endpoint(
        "MQTT",
        subprotocols=("mqtt", "mqttv3.1"),
        origins=config.web_mqtt_origins,
        raw_protocol_prefixes=(b"\x10",),  # CONNECT
        logs_in_by_certificate=config.mqtt_certificate_login,
        origins_setting="web_mqtt_origins",
        tls_setting="web_mqtts",
        tcp_port_settings=("mqtt", "mqtts"),
    )


def _options(config: Config) -> MqttOptions:
    user = config.mqtt_anonymous_user
    return MqttOptions(
        packet_bytes_max=min(config.mqtt_packet_size_bytes_max, config.message_size_bytes_max),
        anonymous_login=(user, config.mqtt_anonymous_password) if user else None,
        logs_in_by_certificate=config.mqtt_certificate_login,
        vhost=config.mqtt_vhost,
        session_expiry_s_max=config.mqtt_session_expiry_s_max,
        session_messages_max=config.mqtt_session_messages_max,
        backlog_bytes_max=config.mqtt_backlog_bytes_max,
        retained_count_max=config.mqtt_retained_messages_max,
        retained_bytes_max=config.mqtt_retained_bytes_max,
        sys_interval_s=config.mqtt_sys_interval_s,
        in_flight_max=config.mqtt_in_flight_messages_max,
        queues_qos0=config.mqtt_queue_qos0,
        offers_subscription_ids=config.mqtt_offer_subscription_ids,
        refuses_as_quota=config.mqtt_full_queue_quota_exceeded,
        checks_client_id=config.mqtt_check_client_id,
        drops_forbidden=config.mqtt_drop_forbidden,
    )


MQTT: Final = ClientProtocol(
    "MQTT",
    (
        ClientPort("mqtt", "mqtt"),
        ClientPort("mqtts", "mqtt/ssl", has_tls=True),
        ClientPort("web_mqtt", "http/web-mqtt", websocket=web_endpoint),
        ClientPort("web_mqtts", "https/web-mqtt", websocket=web_endpoint, has_tls=True),
    ),
    _sessions,
    lambda config, core: mqtt_services(_options(config), core),
    reconfigure=_reconfigure,
)
