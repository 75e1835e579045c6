"""RabbitMQ's stream protocol on a node: its ports, and its options from the settings."""

import sys
from collections import Counter
from functools import partial
from typing import Final

from node import RABBITMQ_VERSION, __version__
from node.config.settings import Config
from node.limits import STREAM_FRAME_BYTES_MAX
from node.protocols.stream.options import StreamOptions
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
lazy from node.core import NodeCore
lazy from node.protocols.stream.session.session import StreamSession
lazy from node.session.clients.client import SessionFactory


def _sessions(config: Config, core: NodeCore, port: ClientPort) -> SessionFactory:
    core.frontend.counters.protocols.setdefault(
        StreamSession.protocol_label, Counter()
    )  # its series begin at 0
    options = StreamOptions(
        frame_max=config.message_size_bytes_max + STREAM_FRAME_BYTES_MAX,
        heartbeat_s=config.heartbeat_s,
        message_bytes_max=config.message_size_bytes_max,
        server_properties={
            "product": "RabbitMQ",
            "version": RABBITMQ_VERSION,
            "cluster_name": config.cluster_name,
            "platform": f"Python {sys.version_info.major}.{sys.version_info.minor}",
            "information": f"Warren {__version__}",
        },
        takes_passwords=config.amqp_password_login,
        logs_in_by_certificate=port.has_tls,
        advertised_host=config.stream_advertised_host,
        advertised_port=config.stream_advertised_tls_port if port.has_tls else config.stream_advertised_port,
    )
    return partial(StreamSession, options=options)


STREAM: Final = ClientProtocol(
    "streams",
    (ClientPort("stream", "stream"), ClientPort("streams", "stream/ssl", has_tls=True)),
    _sessions,
)
