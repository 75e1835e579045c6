"""Each client of ours takes a CA from plain `openssl req -x509`, and still verifies the server."""

import datetime as dt
import os
import re
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

import node
from node.auth.oauth import provider_client
from node.auth.remote import backend
from node.cli.http_client import Request, Target, send_request
from node.links.uri import parse_uri
from node.net.outbound.tls_options import client_tls
from node.system.tls_client import verifying_context

NAME = "server.test"
CLIENTS: dict[str, Callable[[Path], ssl.SSLContext]] = {
    "OAuth": provider_client.client_tls_context,
    "LDAP and HTTP": lambda ca: backend.client_tls_context("ldap", ca=ca, certificate=None, key=None),
    "links": lambda ca: client_tls(parse_uri(f"amqps://{NAME}?cacertfile={ca}")).context,
    "the system's CAs": lambda _ca: verifying_context(),
}


@pytest.fixture(autouse=True)
def _without_memfd_create(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in conda-forge's Python."""
    monkeypatch.delattr(os, "memfd_create", raising=False)


def make_server(folder: Path) -> ssl.SSLContext:
    """Its CA, in ca.pem, has no keyUsage."""
    ca_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    issuer, now = x509.Name.from_rfc4514_string("CN=plain"), dt.datetime.now(dt.UTC)

    def sign(subject: x509.Name, of: ec.EllipticCurvePrivateKey, extension: x509.ExtensionType) -> bytes:
        day = dt.timedelta(days=1)
        builder = x509.CertificateBuilder(
            issuer, subject, of.public_key(), x509.random_serial_number(), now - day, now + day
        )
        signed = builder.add_extension(extension, critical=of is ca_key).sign(ca_key, hashes.SHA256())
        return signed.public_bytes(serialization.Encoding.PEM)

    folder.mkdir(exist_ok=True)
    (folder / "ca.pem").write_bytes(sign(issuer, ca_key, x509.BasicConstraints(ca=True, path_length=None)))
    names = x509.SubjectAlternativeName([x509.DNSName(NAME), x509.IPAddress(ip_address("127.0.0.1"))])
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (folder / "server.pem").write_bytes(
        sign(x509.Name.from_rfc4514_string(f"CN={NAME}"), key, names) + private
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")
    return context


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, name: str = NAME) -> None:
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, server_hostname=name), server.wrap_bio(up, down, server_side=True)
    for end in ends:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    ends[0].do_handshake()


@pytest.mark.parametrize("client", list(CLIENTS)[:-1])
def test_ca_is_read_as_windows_saves_it(client: str, tmp_path: Path) -> None:
    server, ca = make_server(tmp_path), tmp_path / "ca.pem"
    ca.write_text(ca.read_text(), encoding="utf-8-sig", newline="\r\n")
    shake_hands(CLIENTS[client](ca), server)


@pytest.mark.parametrize("client", CLIENTS)
def test_plain_ca_is_taken_and_the_server_is_verified(
    client: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server, ca = make_server(tmp_path), tmp_path / "ca.pem"
    monkeypatch.setenv("SSL_CERT_FILE", str(ca))
    context = CLIENTS[client](ca)
    shake_hands(context, server)
    for refused in (
        (context, server, "other.test"),
        (context, make_server(tmp_path / "stranger")),
        (ssl.create_default_context(cafile=ca), server),
    ):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(*refused)


def test_command_line_takes_a_plain_ca(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tls = make_server(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setattr(ssl, "_create_default_https_context", ssl.create_default_context)
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        serving = threading.Thread(target=server.handle_request, daemon=True)
        serving.start()
        target = Target.parse(f"https://127.0.0.1:{server.server_port}", "--url")
        assert send_request(target, Request("GET", "/"), timeout_s=30).status == HTTPStatus.NOT_IMPLEMENTED
        serving.join()


def test_no_other_module_takes_the_default_context() -> None:
    takes_default = re.compile(r"create_default_context|urlopen\(")
    modules = Path(node.__file__).parent.rglob("*.py")
    assert [each.name for each in modules if takes_default.search(each.read_text())] == ["tls_client.py"]
