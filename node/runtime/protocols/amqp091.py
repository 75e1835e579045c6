"""AMQP 0-9-1 on a node: its ports, and its options from the settings."""

import sys
from functools import partial
from typing import TYPE_CHECKING, Final

from node import __version__
from node.config.settings import Config
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol

if TYPE_CHECKING:
    from node.net.client_socket import SessionFactory


def amqp_sessions(config: Config, *, takes_passwords: bool = True) -> "SessionFactory":
    """Also for the internal clients of the HTTP API, which have no port, and pass on their caller's password."""
    from node.protocols.amqp091.connection.handshake import AmqpOptions  # noqa: PLC0415
    from node.protocols.amqp091.session.session import AmqpSession  # noqa: PLC0415

    options = AmqpOptions(
        information=f"Warren {__version__}",
        cluster_name=config.cluster_name,
        platform=f"Python {sys.version_info.major}.{sys.version_info.minor}",
        frame_max=config.frame_size_bytes_max,
        channel_max=config.channels_max,
        heartbeat_s=config.heartbeat_s,
        message_size_bytes_max=config.message_size_bytes_max,
        anonymous_user=config.anonymous_user,
        mechanisms=AmqpOptions().mechanisms if takes_passwords else (),
    )
    return partial(AmqpSession, options=options)


AMQP: Final = ClientProtocol(
    "AMQP",
    (ClientPort("amqp", "amqp"), ClientPort("amqps", "amqp/ssl", has_tls=True)),
    lambda config, _core, _port: amqp_sessions(config, takes_passwords=config.amqp_password_login),
)
