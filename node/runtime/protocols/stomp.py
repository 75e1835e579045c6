"""STOMP on a node: its ports, and its options from the settings."""

from functools import partial
from typing import Final

from node import RABBITMQ_VERSION, __version__
from node.config.settings import Config
from node.net.websocket.endpoint import Endpoint
from node.protocols.stomp.options import StompOptions
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
lazy from node.core import NodeCore
lazy from node.protocols.stomp.session.session import StompSession
lazy from node.session.clients.client import SessionFactory

SERVER_HEADER: Final = f"RabbitMQ/{RABBITMQ_VERSION} Warren/{__version__}"
"""Libraries choose their dialect by it. stomp-php and stompjms ask only RabbitMQ for a durable subscription."""


def _sessions(config: Config, _core: NodeCore, port: ClientPort) -> SessionFactory:
    user = config.stomp_anonymous_user
    options = StompOptions(
        server=SERVER_HEADER,
        is_websocket=port.websocket is not None,
        body_bytes_max=config.message_size_bytes_max,
        anonymous_login=(user, config.stomp_anonymous_password) if user else None,
        logs_in_by_certificate=config.stomp_certificate_login,
        vhost=config.stomp_vhost,
        prefetch=config.default_prefetch,
        heartbeat_ms_min=config.stomp_heartbeat_s_min * 1000,
    )
    return partial(StompSession, options=options)


def web_endpoint(config: Config) -> Endpoint:
    return Endpoint(
        "STOMP",
        subprotocols=("v12.stomp", "v11.stomp", "v10.stomp"),
        origins=config.web_stomp_origins,
        raw_protocol_prefixes=(b"CONNECT", b"STOMP"),
        logs_in_by_certificate=config.stomp_certificate_login,
        origins_setting="web_stomp_origins",
        tls_setting="web_stomps",
        tcp_port_settings=("stomp", "stomps"),
        allows_text_frames=True,
        needs_subprotocol=False,
    )


STOMP: Final = ClientProtocol(
    "STOMP",
    (
        ClientPort("stomp", "stomp"),
        ClientPort("stomps", "stomp/ssl", has_tls=True),
        ClientPort("web_stomp", "http/web-stomp", websocket=web_endpoint),
        ClientPort("web_stomps", "https/web-stomp", websocket=web_endpoint, has_tls=True),
    ),
    _sessions,
)
