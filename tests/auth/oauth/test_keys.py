"""Which keys of a file or of an answer are taken, and the errors for the others."""

import asyncio
import json
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from node.auth.oauth.key_ring import KeyRing
from node.auth.oauth.key_sources import KEYS_BYTES_MAX, JwksUrl, KeyFile
from node.auth.oauth.keys import KEYS_MAX, KeysError, read_keys
from node.net.tls.ca import CertificateAuthority
from tests.auth.oauth.server import Answers
from tests.auth.oauth.signer import Signer, public_pem

SIGNER = Signer()
MEMBER = SIGNER.member


def test_certificate_has_a_key(tmp_path: Path) -> None:
    certificate, _ = CertificateAuthority(tmp_path).make("signer")
    assert [key.algorithms for key in read_keys(certificate.read_bytes())] == [("ES256",)]


@pytest.mark.parametrize(
    ("member", "algorithms"),
    [
        (MEMBER, ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")),
        (MEMBER | {"alg": "RS512"}, ("RS512",)),
        (MEMBER | {"alg": "HS256"}, ()),
        (MEMBER | {"use": "enc"}, ()),
        (MEMBER | {"n": "AQAB"}, ()),
        (MEMBER | {"n": 7}, ()),
        ({"kty": "oct", "k": "c2VjcmV0", "alg": "HS256"}, ()),
        ({"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA"}, ()),
        ({}, ()),
    ],
)
def test_key_is_bound_to_its_algorithms(member: dict[str, Any], algorithms: tuple[str, ...]) -> None:
    """A secret is no key here, whatever the set says. One member of no use does not spoil the others."""
    parsed = read_keys(json.dumps({"keys": [member, SIGNER.member | {"kid": "last"}]}).encode())
    assert [key.algorithms for key in parsed if key.id != "last"] == ([algorithms] if algorithms else [])
    assert parsed[-1].id == "last"


SHORT = rsa.generate_private_key(65537, 1024)
PRIVATE = SIGNER.key.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"", "it is neither PEM nor a JSON Web Key Set"),
        (b"[" * 100_000, "it is neither PEM nor a JSON Web Key Set"),
        (b'{"keys": 7}', "there is no public key for signatures in it"),
        (public_pem(SHORT), "there is no public key for signatures in it"),
        (PRIVATE, "there is a private key in it, and the node must have public ones only"),
        (public_pem(SIGNER.key).replace(b"MII", b"AII"), "there is a key in it that cannot be read"),
        (public_pem(SIGNER.key) * (KEYS_MAX + 1), f"there are more than {KEYS_MAX} keys in it"),
    ],
)
def test_data_without_keys_are_refused(data: bytes, reason: str) -> None:
    with pytest.raises(KeysError) as error:
        read_keys(data)
    assert str(error.value) == reason


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Answers]:
    with Answers(CertificateAuthority(tmp_path / "certs"), SIGNER.key_set) as answers:
        yield answers


def fetch(server: Answers, ca_file: Path | None, host: str = "localhost") -> str:
    """The id of the key, or why there is none."""
    try:
        keys = JwksUrl(f"https://{host}:{server.server_port}/keys", ca_file).read()
    except KeysError as error:
        return str(error)
    return str(keys[0].id)


def test_keys_come_from_a_server_that_shows_its_certificate(server: Answers, tmp_path: Path) -> None:
    """Neither an unknown CA is enough, nor a certificate for another host."""
    ca_file = tmp_path / "certs/authority.pem"
    assert fetch(server, ca_file) == SIGNER.key_id
    assert "certificate verify failed" in fetch(server, None)
    assert "not valid for '127.0.0.1'" in fetch(server, ca_file, "127.0.0.1")


def test_address_that_is_none_is_named() -> None:
    with pytest.raises(KeysError, match=r"cannot fetch https://a:99999/keys"):
        JwksUrl("https://a:99999/keys", None).read()


def test_answer_of_a_server_is_bounded(server: Answers, tmp_path: Path) -> None:
    ca_file = tmp_path / "certs/authority.pem"
    server.body = b" " * (KEYS_BYTES_MAX + 1)
    assert fetch(server, ca_file).endswith(f"has more than {KEYS_BYTES_MAX} bytes")
    server.status = 302
    assert fetch(server, ca_file).endswith("answers 302")


def test_old_keys_stay_if_the_new_ones_are_of_no_use(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The log says it once, however many tokens come."""
    path = SIGNER.write(tmp_path / "keys.json")
    source = KeyFile(path)
    source.max_age_s = 0.0
    ring = KeyRing(source, source.read())
    path.write_text("half a fi")

    async def main() -> None:
        for _ in range(3):
            await ring.refresh()
        ring.close()

    with caplog.at_level(logging.WARNING):
        asyncio.run(main())
    assert [key.id for key in ring.keys] == [SIGNER.key_id]
    assert len(caplog.messages) == 1 and str(path) in caplog.messages[0]


def test_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(KeysError, match=r"cannot read .*none.pem: No such file"):
        KeyFile(tmp_path / "none.pem").read()


def test_algorithms_are_asymmetric() -> None:
    """With a symmetric algorithm, anybody could sign tokens with the public key."""
    algorithms = {name for key in read_keys(SIGNER.key_set) for name in key.algorithms}
    secret = {
        name for name in jwt.algorithms.get_default_algorithms() if name.startswith("HS") or name == "none"
    }
    assert secret and algorithms.isdisjoint(secret)
