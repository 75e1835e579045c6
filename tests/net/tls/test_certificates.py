"""Certificate alarms and errors, and which user a certificate names."""

import datetime as dt
import ssl
from pathlib import Path
from typing import cast

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from node.cli.main import main
from node.net.tls.ca import CertificateAuthority
from node.net.tls.certificates import CertificateError, CertificateFiles, TlsPolicy, make_context
from node.net.tls.parsing import expiry_warning
from node.net.tls.user_names import NameRule, certified_user
from tests.docs.manual import find_block

DAY = dt.timedelta(days=1)
NOW = dt.datetime(2026, 6, 1, tzinfo=dt.UTC)


def certificate(begin: dt.datetime, end: dt.datetime) -> x509.Certificate:
    """Of alice at example."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name(
        [
            x509.NameAttribute(NameOID.COMMON_NAME, "alice"),
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "example"),
        ]
    )
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, begin, end)
    names = x509.SubjectAlternativeName([x509.DNSName("alice.example.com")])
    return builder.add_extension(names, critical=False).sign(key, hashes.SHA256())


@pytest.mark.parametrize(
    ("begin", "end", "words"),
    [
        (NOW - 300 * DAY, NOW + 15 * DAY, None),
        (NOW - 300 * DAY, NOW + 13 * DAY, "expires on 2026-06-14"),
        (NOW - 300 * DAY, NOW, "has expired on 2026-06-01"),
        (NOW + DAY, NOW + 300 * DAY, "is not valid before 2026-06-02"),
        (NOW - 3 * DAY, NOW + 3 * DAY, None),
        (NOW - 5 * DAY, NOW + DAY, "expires on 2026-06-02"),
    ],
)
def test_alarm_comes_in_time(begin: dt.datetime, end: dt.datetime, words: str | None) -> None:
    """Two weeks before the end, but in the last third for a certificate of a few days."""
    alarm = expiry_warning(certificate(begin, end), NOW)
    assert alarm == words or (words is not None and alarm is not None and alarm.startswith(words))


class Session:
    """A TLS session whose client has shown a certificate."""

    def __init__(self, shown: x509.Certificate | None) -> None:
        self._shown = shown

    def getpeercert(self, *, binary_form: bool) -> bytes | None:
        from cryptography.hazmat.primitives.serialization import Encoding

        return self._shown.public_bytes(Encoding.DER) if self._shown is not None and binary_form else None


@pytest.mark.parametrize(
    ("login_from", "user"),
    [
        ("common_name", "alice"),
        ("distinguished_name", "O=example,CN=alice"),
        ("subject_alternative_name", "alice.example.com"),
    ],
)
def test_user_is_named_as_in_rabbitmq(login_from: str, user: str) -> None:
    session = cast("ssl.SSLObject", Session(certificate(NOW, NOW + DAY)))
    assert certified_user(session, NameRule(login_from), lambda _: False) == user
    assert certified_user(cast("ssl.SSLObject", Session(None)), NameRule(login_from), lambda _: False) == ""


def test_error_names_the_file(tmp_path: Path) -> None:
    ca = CertificateAuthority(tmp_path)
    good, key = ca.make("n1", ["localhost"])
    _, other_key = ca.make("n2", ["localhost"])
    garbage = tmp_path / "garbage.pem"
    garbage.write_text("no certificate")
    (tmp_path / "der").write_bytes(ssl.PEM_cert_to_DER_cert(good.read_text()))
    wrong = {
        "der is in DER or PKCS #12: convert it to PEM": CertificateFiles(tmp_path / "der", key),
        "cannot read": CertificateFiles(tmp_path / "absent", key),
        "another certificate": CertificateFiles(good, other_key),
        f"cannot use {garbage}": CertificateFiles(garbage, key),
        f"cannot use {garbage}:": CertificateFiles(good, key, garbage),
    }
    for words, files in wrong.items():
        with pytest.raises(CertificateError, match=words):
            make_context(files)


def test_ca_is_made_once_and_keys_are_private(tmp_path: Path) -> None:
    CertificateAuthority(tmp_path)
    first = (tmp_path / "authority.pem").read_bytes()
    _, key = CertificateAuthority(tmp_path).make("n1", ["localhost"])
    assert (tmp_path / "authority.pem").read_bytes() == first
    assert [file.stat().st_mode & 0o777 for file in (key, tmp_path / "authority.key")] == [0o600, 0o600]
    for name in ("authority", "../n1", ""):
        with pytest.raises(ValueError, match="cannot be the name"):
            CertificateAuthority(tmp_path).make(name)


def test_commands_of_the_page_make_certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node takes the first one as it is. The second one is for a user, and cannot be that of a node."""
    monkeypatch.chdir(tmp_path)
    commands = find_block("docs/operations/tls.md", "warren certs n1").splitlines()
    assert [main(command.split()[1:]) for command in commands] == [0, 0]
    make_context(CertificateFiles(Path("certs/n1.pem"), Path("certs/n1.key"), Path("certs/authority.pem")))
    user = x509.load_pem_x509_certificate(Path("certs/alice.pem").read_bytes())
    usage = user.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usage) == [ExtendedKeyUsageOID.CLIENT_AUTH]


def test_versions_and_ciphers_can_be_narrowed(tmp_path: Path) -> None:
    files = CertificateFiles(*CertificateAuthority(tmp_path).make("node", ["localhost"]))
    assert make_context(files, TlsPolicy("1.3")).minimum_version is ssl.TLSVersion.TLSv1_3
    wanted = "ECDHE-ECDSA-AES256-GCM-SHA384"
    suites = make_context(files, TlsPolicy(ciphers=wanted)).get_ciphers()
    assert [each["name"] for each in suites if each["protocol"] != "TLSv1.3"] == [wanted]
    with pytest.raises(CertificateError, match="tls_ciphers"):
        make_context(files, TlsPolicy(ciphers="nonsense"))
