"""Opens the gRPC channels and the port between nodes, with mutual TLS if the nodes have certificates.

The cluster secret is required all the same (authentication.py): the CA may also sign certificates for others.
"""

import re

import grpc

from cluster.transport.certificate import PeerCertificate
from cluster.transport.hello import CHANNEL_OPTIONS, CONTROL, CONTROL_OPTIONS, LocalIdentity, TransportError
from cluster.wire import peer_pb2 as pb

_TLS_ERROR_PATTERN = re.compile(r"(?:OPENSSL_internal:|UNAUTHENTICATED: |(?=Peer name ))(.+?)(?:: OK)?$")
"""Finds the TLS error in the details of a failed call."""


def target_of(host: str, port: int) -> str:
    """An address as gRPC reads it."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def open_channel(
    identity: LocalIdentity, address: str, port: int, lane: pb.Lane, *, name: str
) -> grpc.aio.Channel:
    """A connection to a peer at an IP address. It opens at the first call. Its certificate must have `name`."""
    target = target_of(address, port)
    options: list[tuple[str, int | str]] = [*(CONTROL_OPTIONS if lane == CONTROL else CHANNEL_OPTIONS)]
    if identity.certificate is None:
        return grpc.aio.insecure_channel(target, options=options)
    certificate, key, ca = identity.certificate.content
    if name != address:
        options.append(("grpc.ssl_target_name_override", name))
    return grpc.aio.secure_channel(
        target, grpc.ssl_channel_credentials(ca, key, certificate), options=options
    )


def open_port(identity: LocalIdentity, server: grpc.aio.Server, host: str, port: int) -> int:
    """Have a server listen. Returns its port. Raises TransportError."""
    target = target_of(host, port)
    try:
        if identity.certificate is None:
            opened = server.add_insecure_port(target)
        else:
            opened = server.add_secure_port(target, _credentials(identity.certificate))
    except RuntimeError as error:
        raise TransportError(f"cluster address {target} cannot be listened on: {error}") from error
    if not opened:
        raise TransportError(
            f"cluster address {target} cannot be listened on: it is in use or not of this host"
        )
    return opened


def tls_failure(details: str) -> str:
    """Why a call failed, as the predicate of a sentence about the peer; "" if TLS is not the cause."""
    match = _TLS_ERROR_PATTERN.search(details)
    if match is None:
        return ""
    if "WRONG_VERSION_NUMBER" in match[1]:
        return "speaks without TLS: set cluster_certificate_file on every node"
    return f"fails at TLS, see cluster_certificate_file on both nodes: {match[1]}"


def _credentials(current: PeerCertificate) -> grpc.ServerCredentials:
    in_use = current.content

    def configuration() -> grpc.ServerCertificateConfiguration:
        certificate, key, ca = in_use
        return grpc.ssl_server_certificate_configuration([(key, certificate)], ca)

    def fetch_if_renewed() -> grpc.ServerCertificateConfiguration | None:
        """Called by gRPC for each connection, in a thread of its own. None: nothing has changed.

        For each configuration, gRPC frees its TLS context while another thread may use it (grpc/grpc#36693).
        """
        nonlocal in_use
        if current.content == in_use:
            return None
        in_use = current.content
        return configuration()

    return grpc.dynamic_ssl_server_credentials(
        configuration(),
        fetch_if_renewed,  # type: ignore[arg-type]  # the stubs lack the None that gRPC documents
        require_client_authentication=True,
    )
