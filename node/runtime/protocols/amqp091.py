"""AMQP 0-9-1 on a node: its ports, and its options from the settings."""

import sys
from functools import partial
from typing import Final

from node import __version__
from node.config.settings import Config
from node.runtime.protocols.client_protocol import ClientPort, ClientProtocol
lazy from node.protocols.amqp091.connection.handshake import AmqpOptions
lazy from node.protocols.amqp091.session.session import AmqpSession
lazy from node.session.clients.client import SessionFactory


def amqp_session_factory(config: Config, *, is_internal: bool = False) -> SessionFactory:
    return partial(AmqpSession, options=amqp_options(config, is_internal=is_internal))


def amqp_options(config: Config, *, is_internal: bool = False) -> AmqpOptions:
    """`is_internal`: for the local ends of links. They log in by password, and need no default prefetch."""
    prefetch = 0 if is_internal else config.default_prefetch
    return AmqpOptions(
        information=f"Warren {__version__}",
        cluster_name=config.cluster_name,
        platform=f"Python {sys.version_info.major}.{sys.version_info.minor}",
        frame_max=config.frame_size_bytes_max,
        channel_max=config.channels_max,
        heartbeat_s=config.heartbeat_s,
        message_size_bytes_max=config.message_size_bytes_max,
        anonymous_user=config.anonymous_user,
        mechanisms=AmqpOptions().mechanisms if is_internal or config.amqp_password_login else (),
        prefetch=prefetch,
        shared_prefetch=prefetch if config.default_prefetch_global else 0,
    )


AMQP: Final = ClientProtocol(
    "AMQP",
    (ClientPort("amqp", "amqp"), ClientPort("amqps", "amqp/ssl", has_tls=True)),
    lambda config, _core, port: amqp_session_factory(config, is_internal=port.is_internal),
)
