"""Which user a certificate names: as in RabbitMQ, unless a user exists under the spelling of Warren 0.3."""

import datetime as dt

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from node.net.tls.user_names import NameRule
from tests.net.tls.subjects import SUBJECTS

KEY = ec.generate_private_key(ec.SECP256R1())
NOW = dt.datetime(2026, 6, 1, tzinfo=dt.UTC)
UPN = x509.ObjectIdentifier("1.3.6.1.4.1.311.20.2.3")
ALTERNATIVES = [
    x509.DNSName("a.example"),
    x509.RFC822Name("a@example.com"),
    x509.DNSName("b.example"),
    x509.UniformResourceIdentifier("spiffe://example/a"),
    x509.OtherName(UPN, b"\x0c\x06a@corp"),
    x509.OtherName(UPN, b"\x0c\x81\x80" + b"a" * 128),
    x509.OtherName(UPN, b"\x02\x01\x07"),
]


def user(rule: NameRule, subject: str, *users: str) -> str:
    name = SUBJECTS[subject]
    builder = x509.CertificateBuilder(name, name, KEY.public_key(), 1, NOW, NOW)
    builder = builder.add_extension(x509.SubjectAlternativeName(ALTERNATIVES), critical=False)
    return rule.user(builder.sign(KEY, hashes.SHA256()), users.__contains__)


@pytest.mark.parametrize("name", SUBJECTS)
def test_distinguished_name_is_spelled_as_in_rabbitmq(name: str) -> None:
    assert user(NameRule("distinguished_name"), name) == name


def test_common_names_are_joined_as_in_rabbitmq() -> None:
    assert user(NameRule("common_name"), "CN=a,CN=Users") == "Users,a"


@pytest.mark.parametrize(
    ("login_from", "subject", "former"),
    [
        ("distinguished_name", "SERIALNUMBER=42,CN=a", "2.5.4.5=42,CN=a"),
        ("distinguished_name", r"2.5.4.9=Stra\C3\9Fe", "STREET=Straße"),
        ("common_name", "CN=a,CN=Users", "Users"),
    ],
)
def test_user_under_the_former_spelling_keeps_the_certificate(
    login_from: str, subject: str, former: str
) -> None:
    """Even if there is one under RabbitMQ's spelling too, whose permissions may be wider."""
    assert user(NameRule(login_from), subject, former, subject, "Users,a") == former


@pytest.mark.parametrize(
    ("san_type", "index", "name"),
    [
        ("dns", 1, "b.example"),
        ("dns", 2, ""),
        ("email", 0, "a@example.com"),
        ("uri", 0, "spiffe://example/a"),
        ("other_name", 0, "a@corp"),
        ("other_name", 1, "a" * 128),
        ("other_name", 2, ""),
    ],
)
def test_alternative_name_is_chosen_by_type_and_index(san_type: str, index: int, name: str) -> None:
    assert user(NameRule("subject_alternative_name", san_type, index), "CN=a,CN=Users") == name
