"""Keys from an OpenID provider: discovery, key sets as servers write them, and a server that fails for a while."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.auth.oauth.key_ring import KeyRing
from node.auth.oauth.key_sources import Issuer, KeyFile
from node.auth.oauth.keys import Key, KeysError, read_keys
from node.auth.oauth.provider_client import discovery_url
from node.net.tls.ca import CertificateAuthority
from node.session.access.token_scopes import Identity
from tests.auth.oauth.server import Answers
from tests.auth.oauth.signer import Signer, public_pem
from tests.auth.oauth.verifier import check_with

SIGNER = Signer()
PEM = public_pem(SIGNER.key).decode()
DISCOVERY = "/realm/.well-known/openid-configuration"


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Answers]:
    with Answers(CertificateAuthority(tmp_path), SIGNER.key_set) as answers:
        answers.pages[DISCOVERY] = json.dumps({"jwks_uri": f"{answers.url}/keys"}).encode()
        yield answers


def settings(server: Answers, directory: Path) -> dict[str, str]:
    return {"issuer": f"{server.url}/realm/", "ca_file": str(directory / "authority.pem")}


def token_of(server: Answers, signer: Signer = SIGNER) -> str:
    return signer.token(iss=f"{server.url}/realm")


def test_keys_are_discovered_by_the_issuer(server: Answers, tmp_path: Path) -> None:
    assert isinstance(check_with(settings(server, tmp_path), token_of(server))[0], Identity)
    assert server.requests == [DISCOVERY, "/keys"]


def test_one_503_refuses_no_token(server: Answers, tmp_path: Path) -> None:
    server.first_statuses = [503]
    assert isinstance(check_with(settings(server, tmp_path), token_of(server))[0], Identity)


def test_404_is_not_requested_again(server: Answers, tmp_path: Path) -> None:
    server.status = 404
    assert check_with(settings(server, tmp_path), SIGNER.token()) == [f"{server.url}{DISCOVERY} answers 404"]
    assert server.requests == [DISCOVERY]


def test_keys_of_a_file_and_of_a_server_both_count(server: Answers, tmp_path: Path) -> None:
    other = Signer("file")
    both = settings(server, tmp_path) | {"keys_file": str(other.write(tmp_path / "keys.json"))}
    assert [type(answer) for answer in check_with(both, token_of(server, other), token_of(server))] == [
        Identity,
        Identity,
    ]


@pytest.mark.parametrize(
    ("document", "reason"),
    [
        (b"<html>", "is no discovery document"),
        (b"[]", "is no discovery document"),
        (b'{"jwks_uri": 7}', "is no address that begins with https://"),
        (b'{"jwks_uri": "http://127.0.0.1:PORT/keys"}', "is no address that begins with https://"),
    ],
)
def test_useless_discovery_document_is_named(
    server: Answers, tmp_path: Path, document: bytes, reason: str
) -> None:
    server.pages[DISCOVERY] = document.replace(b"PORT", b"%d" % server.server_port)
    with pytest.raises(KeysError, match=reason):
        Issuer(server.url + DISCOVERY, tmp_path / "authority.pem").read()


@pytest.mark.parametrize(
    ("issuer", "path", "url"),
    [
        ("https://h", "/d", "https://h/d"),
        ("https://h/v2.0/", "d?appid=1", "https://h/v2.0/d?appid=1"),
        ("https://h/t?p=2", "d?appid=1", "https://h/t/d?appid=1&p=2"),
    ],
)
def test_discovery_url_keeps_queries(issuer: str, path: str, url: str) -> None:
    assert discovery_url(issuer=issuer, path=path) == url


@pytest.mark.parametrize(
    "document",
    [
        {"keys": [SIGNER.member | {"alg": "RS256", "value": PEM}]},
        {"keys": [{"kty": "RSA", "kid": "k1", "alg": "RS256", "value": PEM}]},
        SIGNER.member | {"alg": "SHA256withRSA", "value": PEM},
    ],
)
def test_keys_of_uaa_have_pem_inside(document: object) -> None:
    assert read_keys(json.dumps(document).encode()) == [Key("k1", SIGNER.key.public_key(), ("RS256",))]


@pytest.mark.parametrize("text", [PEM, SIGNER.key_set.decode()], ids=["pem", "set"])
def test_file_of_keys_is_read_as_windows_saves_it(tmp_path: Path, text: str) -> None:
    (tmp_path / "keys").write_text(text, "utf-8-sig", newline="\r\n")
    assert [key.public for key in KeyFile(tmp_path / "keys").read()] == [SIGNER.key.public_key()]


class Flaky:
    """A source, and the clock of its ring. `reads_s`: when it was read."""

    max_age_s, refresh_interval_s = 600.0, 30.0

    def __init__(self) -> None:
        self.now_s = 0.0
        self.is_down = True
        self.reads_s: list[float] = []

    def read(self) -> list[Key]:
        self.reads_s.append(self.now_s)
        if self.is_down:
            raise KeysError("down")
        return read_keys(SIGNER.key_set)


def test_source_that_is_down_is_read_with_backoff() -> None:
    """Tokens come twice a second. After a short failure they are not refused for the whole pause."""
    source = Flaky()
    ring = KeyRing(source, clock=lambda: source.now_s)

    async def main() -> None:
        while not ring.keys:
            source.is_down = source.now_s < 70
            await ring.refresh_for_unknown_key()
            source.now_s += 0.5
        ring.close()

    asyncio.run(main())
    assert source.reads_s == [0, 0.5, 1.5, 3.5, 7.5, 15.5, 31.5, 61.5, 91.5]


def test_old_keys_serve_without_a_wait_while_the_source_is_down() -> None:
    source = Flaky()
    ring = KeyRing(source, read_keys(SIGNER.key_set), lambda: source.now_s)

    async def main() -> None:
        await ring.refresh()
        source.now_s, source.is_down = 1.0, False
        await ring.refresh()
        assert (source.reads_s, ring.error, len(ring.keys)) == ([0], "down", 1)
        await ring.refresh_for_unknown_key()
        assert (source.reads_s, ring.error) == ([0, 1], "")
        ring.close()

    asyncio.run(main())
