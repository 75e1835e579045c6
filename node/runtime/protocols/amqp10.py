"""AMQP 1.0 on a node: it has the ports and the settings of AMQP 0-9-1."""

import sys
from functools import partial
from typing import Final

from cluster.roster import node_name_of
from node import __version__
from node.config.settings import Config
from node.runtime.protocols.amqp091 import AMQP
from node.runtime.protocols.client_protocol import ClientProtocol, SharedPorts
lazy from node.protocols.amqp10.connection.handshake import Amqp10Options
lazy from node.protocols.amqp10.session.session import Amqp10Session
lazy from node.session.clients.client import SessionFactory

EMULATED_VERSION: Final = "4.4.0"
"""RabbitMQ's clients refuse other products and versions below 4, and check the version for each feature.

They need 4.2 for direct replies, 4.3 for retries and the active receiver, and 4.4 for the initial offset of a stream.
"""


def amqp10_session_factory(config: Config, node_name: str) -> SessionFactory:
    options = Amqp10Options(
        container_id=node_name,
        properties={
            "product": "RabbitMQ",
            "version": EMULATED_VERSION,
            "information": f"Warren {__version__}",
            "platform": f"Python {sys.version_info.major}.{sys.version_info.minor}",
            "cluster_name": config.cluster_name,
            "node": node_name,
        },
        frame_max=config.frame_size_bytes_max,
        channel_max=config.channels_max,
        heartbeat_s=config.heartbeat_s,
        message_size_bytes_max=config.message_size_bytes_max,
        anonymous_user=config.anonymous_user,
        has_sole_connections=config.amqp10_sole_connections,
        takes_passwords=config.amqp_password_login,
        takes_certificates=config.amqp10_certificate_login or not config.amqp_password_login,
    )
    return partial(Amqp10Session, options=options, default_vhost=config.default_vhost)


AMQP10: Final = ClientProtocol(
    "AMQP 1.0",
    (),
    lambda config, core, _port: amqp10_session_factory(config, node_name_of(core.node_name)),
    shares=SharedPorts(AMQP.ports, headers=tuple(b"AMQP%c\x01\x00\x00" % layer for layer in (0, 2, 3))),
)
