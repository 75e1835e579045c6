"""Connections to the local brokers."""

import functools
import socket
import ssl

from bench.wide.steps import STEP_S_MAX


def address_of(host: str) -> tuple[str, int]:
    name, _, port = host.rpartition(":")
    return name, int(port)


def dial(host: str) -> socket.socket:
    stream = socket.create_connection(address_of(host), STEP_S_MAX)
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


@functools.cache
def tls_context() -> ssl.SSLContext:
    """It checks no certificate, which would take processor time from the brokers.

    The client chooses the key exchange, and a machine's default may be P-384, which takes several times as long.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ecdh_curve("prime256v1")
    return context
