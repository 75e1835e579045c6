"""SSH keys encrypt and open backups, in the forms in which people keep them."""

import base64
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)

from node.backup import keys
from node.backup.targets.folder import Folder
from node.cli.backup_keys import read_identities, read_recipients
from node.cli.output import without_passwords
from node.config.settings import ConfigError
from tests.backup.fake_cluster import FakeCluster, stored_entries


def public(key: Any) -> str:
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()


def private(key: Any, form: PrivateFormat = PrivateFormat.OpenSSH, encryption: Any = None) -> str:
    return key.private_bytes(Encoding.PEM, form, encryption or NoEncryption()).decode()


ED25519 = ed25519.Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
RSA, SHORT_RSA = (rsa.generate_private_key(65537, bits) for bits in (2048, 1024))
ECDSA = ec.derive_private_key(7, ec.SECP256R1())
PUBLIC, PRIVATE = public(ED25519), private(ED25519)
AGE_TEXT, AGE_PUBLIC = keys.generate()


def with_point(point: bytes) -> str:
    return f"ssh-ed25519 {base64.b64encode(base64.b64decode(PUBLIC.split()[1])[:-32] + point).decode()}"


def test_each_key_opens_a_backup_and_a_new_comment_keeps_it_incremental(tmp_path: Path) -> None:
    cluster, folder = FakeCluster(), Folder(tmp_path)
    for comment in ("anna@laptop", "Anna's key, of 2026"):
        cluster.recipients = read_recipients([f"{PUBLIC} {comment}", public(RSA), AGE_PUBLIC], [])
        cluster.publish(3)
        manifest = cluster.backup(folder)
    assert manifest.is_incremental
    others = private(RSA, PrivateFormat.TraditionalOpenSSL), private(RSA, PrivateFormat.PKCS8), AGE_TEXT
    for text in (PRIVATE, private(RSA), *others):
        identities = keys.Identities(keys.parse_identities(text, "key"))
        assert identities.matching(manifest.recipients)
        assert stored_entries(folder, manifest, identities) == cluster.entries()


@pytest.mark.parametrize("between", [",", " ", " ssh-key-2026-01-01, ", " anna@laptop", '","', " # a\n\n"])
def test_no_key_is_taken_for_a_comment(between: str) -> None:
    given = [PUBLIC, public(RSA), AGE_PUBLIC]
    assert sorted(keys.parse_recipients(between.join(given), "keys")) == sorted(given)


SAVED = {
    "BOM and CRLF": PRIVATE.replace("\n", "\r\n").encode("utf-8-sig"),
    "indented": textwrap.indent(PRIVATE, "  ").rstrip().encode(),
    "one line": PRIVATE.replace("\n", " ").encode(),
    "escaped": repr(PRIVATE).encode(),
    "joined": f"{AGE_TEXT}{private(RSA)}{PRIVATE}{PUBLIC} anna\n".encode(),
}


@pytest.mark.parametrize("saved", SAVED.values(), ids=SAVED)
def test_private_keys_as_people_save_them(tmp_path: Path, saved: bytes) -> None:
    (tmp_path / "key").write_bytes(saved)
    assert read_identities([str(tmp_path / "key")]).decrypt(keys.encrypt(b"x", [PUBLIC]), "") == b"x"


@pytest.mark.parametrize(
    ("form", "encryption"),
    [
        (PrivateFormat.OpenSSH, PrivateFormat.OpenSSH.encryption_builder().kdf_rounds(1).build(b"right")),
        (PrivateFormat.TraditionalOpenSSL, BestAvailableEncryption(b"right")),
    ],
    ids=["OpenSSH", "PEM"],
)
def test_a_passphrase_is_asked_for(form: PrivateFormat, encryption: Any) -> None:
    text = private(RSA, form, encryption)
    assert keys.parse_identities(text, "key", lambda _: b"right")[0].recipient == public(RSA)
    for ask in (lambda _: b"wrong", lambda _: b""):
        with pytest.raises(ConfigError, match="does not open with this passphrase"):
            keys.parse_identities(text, "key", ask)
    with pytest.raises(ConfigError, match="has a passphrase: run this in a terminal"):
        keys.parse_identities(text, "key")


REFUSED = {
    "private for public": (keys.parse_recipients, PRIVATE, "has a private key"),
    "ECDSA": (keys.parse_recipients, f"{PUBLIC}\n{public(ECDSA)}", "line 2 of key .* is not Ed25519, or RSA"),
    "short RSA": (keys.parse_recipients, public(SHORT_RSA), "RSA of 2048"),
    "cut": (keys.parse_recipients, PUBLIC[:-4], "mistyped"),
    "joined to its comment": (keys.parse_recipients, f"{PUBLIC}anna", "mistyped"),
    "placeholder": (keys.parse_recipients, with_point(bytes(32)), "mistyped"),
    "off the curve": (keys.parse_recipients, with_point(b"\2" + bytes(31)), "mistyped"),
    "RFC 4716": (keys.parse_recipients, "---- BEGIN SSH2 PUBLIC KEY ----", "ssh-keygen -i"),
    "public for private": (keys.parse_identities, PUBLIC, "without .pub"),
    "private ECDSA": (keys.parse_identities, private(ECDSA), "is not Ed25519, or RSA"),
    "without its end": (keys.parse_identities, PRIVATE[:200], "lacks its first or its last line"),
    "without its middle": (keys.parse_identities, PRIVATE[:200] + PRIVATE[260:], "is damaged"),
    "PuTTY": (keys.parse_identities, "PuTTY-User-Key-File-3: ssh-ed25519", "PuTTYgen"),
    "key for file": (lambda text, _: read_identities([text]), PRIVATE, "takes the name of a file"),
}


@pytest.mark.parametrize(("parse", "text", "line"), REFUSED.values(), ids=REFUSED)
def test_a_bad_key_is_refused_and_not_repeated(parse: Callable[..., object], text: str, line: str) -> None:
    with pytest.raises(ConfigError, match=line) as raised:
        parse(text, "key")
    assert "AAAA" not in str(raised.value)


def test_an_echo_of_the_arguments_has_no_private_key() -> None:
    assert "AAAA" not in without_passwords(f"unrecognized arguments: {PRIVATE}")
