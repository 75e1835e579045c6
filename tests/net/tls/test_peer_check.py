"""Certificates that gRPC cannot use between the nodes are named at the start, and those that it can use are not."""

import datetime as dt
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from node.config.settings import load
from node.net.tls.contexts import TlsContexts
from node.net.tls.peer_check import find_faults

P256, P384, P521 = (
    ec.generate_private_key(curve) for curve in (ec.SECP256R1(), ec.SECP384R1(), ec.SECP521R1())
)
ED25519 = ed25519.Ed25519PrivateKey.generate()
SERVER_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
CLIENT_ONLY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
CA = x509.BasicConstraints(ca=True, path_length=None)
AGREEMENT = x509.KeyUsage(*[name == 4 for name in range(9)])
Files = tuple[bytes, bytes, bytes]


def sign(name: str, key: Any, issuer: str, issuer_key: Any, *extensions: x509.ExtensionType) -> bytes:
    now, day = dt.datetime.now(dt.UTC), dt.timedelta(days=1)
    names = [x509.Name.from_rfc4514_string(f"CN={each}") for each in (issuer, name)]
    builder = x509.CertificateBuilder(names[0], names[1], key.public_key(), 1, now - day, now + 99 * day)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=True)
    digest = hashes.SHA256() if isinstance(issuer_key, ec.EllipticCurvePrivateKey) else None
    return builder.sign(issuer_key, digest).public_bytes(Encoding.PEM)


def files(
    *extensions: x509.ExtensionType,
    key: Any = P256,
    root_key: Any = P384,
    intermediate: tuple[x509.ExtensionType, ...] = (CA,),
    is_chained: bool = True,
) -> Files:
    """Certificate, key and CA of a node whose certificate an intermediate CA has signed."""
    own = sign(
        "n1", key, "middle", P384, x509.SubjectAlternativeName([x509.DNSName("localhost")]), *extensions
    )
    chain = own + sign("middle", P384, "root", root_key, *intermediate) if is_chained else own
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return chain, private, sign("root", root_key, "root", root_key, CA)


def grpc_connects(certificate: bytes, key: bytes, ca: bytes) -> bool:
    """Whether gRPC gets through a handshake with these files at both ends."""
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads)
        try:
            credentials = grpc.ssl_server_credentials([(key, certificate)], ca, require_client_auth=True)
            port = server.add_secure_port("127.0.0.1:0", credentials)
            server.start()
            options = [("grpc.ssl_target_name_override", "localhost"), ("grpc.enable_http_proxy", 0)]
            trusted = grpc.ssl_channel_credentials(ca, key, certificate)
            with grpc.secure_channel(f"127.0.0.1:{port}", trusted, options) as channel:
                call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/no/method")
                return call.future(b"").code() == grpc.StatusCode.UNIMPLEMENTED
        except RuntimeError:  # it cannot even load them
            return False
        finally:
            server.stop(None)


CASES = {
    "usual": (files(), ""),
    "P-384": (files(key=P384), ""),
    "a root with P-521": (files(root_key=P521), ""),
    "a root with Ed25519": (files(root_key=ED25519), ""),
    "P-521": (files(key=P521), "its key is P-521, and must be RSA, P-256 or P-384"),
    "Ed25519": (files(key=ED25519), "its key is Ed25519, and must be RSA, P-256 or P-384"),
    "serverAuth only": (files(SERVER_ONLY), "it lacks the extended key usage clientAuth"),
    "clientAuth only": (files(CLIENT_ONLY), "it lacks the extended key usage serverAuth"),
    "no signatures": (files(AGREEMENT), "its key usage lacks digitalSignature"),
    "a CA for servers": (
        files(intermediate=(CA, SERVER_ONLY)),
        "its CA 'CN=middle' lacks the extended key usage",
    ),
    "a root with Ed448": (
        files(root_key=ed448.Ed448PrivateKey.generate()),
        "its CA 'CN=root' has a key that is Ed448",
    ),
    "no chain": (files(is_chained=False), "its CA 'CN=middle' is neither in cluster_ca_file nor"),
}


@pytest.mark.parametrize("case", CASES)
def test_fault_is_named_exactly_where_grpc_fails(case: str) -> None:
    """If a new gRPC takes more, this test shows which rule can go."""
    (certificate, key, ca), words = CASES[case]
    faults = find_faults(certificate, ca)
    assert [fault[: len(words)] for fault in faults] == ([words] if words else [])
    assert grpc_connects(certificate, key, ca) == (not faults)


def write(directory: Path, content: Files) -> dict[str, str]:
    paths = {f"cluster_{name}_file": directory / name for name in ("certificate", "key", "ca")}
    for path, data in zip(paths.values(), content, strict=True):
        path.write_bytes(data)
    return {name: str(path) for name, path in paths.items()}


def test_node_names_the_fault_at_its_start(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    contexts = TlsContexts(load(None, write(tmp_path, files(key=ED25519))))
    line = f"gRPC cannot use {tmp_path}/certificate between the nodes: {CASES['Ed25519'][1]}"
    assert (caplog.messages, contexts.alarm()) == ([line], line)
    write(tmp_path, files())
    contexts.reload()
    assert contexts.alarm() is None
    contexts.close()


def test_old_certificate_stays_if_grpc_cannot_use_the_new_one(tmp_path: Path) -> None:
    good = files()
    contexts = TlsContexts(load(None, write(tmp_path, good)))
    write(tmp_path, files(SERVER_ONLY))
    contexts.reload()
    assert contexts.peer_certificate is not None and contexts.peer_certificate.content == good
    assert "clientAuth" in (contexts.alarm() or "")
    contexts.close()


def test_files_are_read_as_people_save_them(tmp_path: Path) -> None:
    certificate, key, ca = (
        f"friendlyName: Zürich\n{each.decode()}\n".replace("\n", "\r\n").encode("utf-8-sig")
        for each in files()
    )
    contexts = TlsContexts(load(None, write(tmp_path, (certificate, key, ca))))
    assert contexts.peer_certificate is not None and grpc_connects(*contexts.peer_certificate.content)
    contexts.close()
