"""Subjects of certificates, and the users whom RabbitMQ 4.2.5 finds in them with `distinguished_name`."""

from cryptography import x509
from cryptography.x509.oid import NameOID as Oid


def subject(*parts: tuple[x509.ObjectIdentifier, str]) -> x509.Name:
    """The first part is the first in the certificate."""
    return x509.Name([x509.NameAttribute(*part) for part in parts])


_CN = (Oid.COMMON_NAME, "a")
_BOTH = x509.RelativeDistinguishedName([x509.NameAttribute(Oid.USER_ID, "u7"), x509.NameAttribute(*_CN)])

SUBJECTS = {
    r"EMAILADDRESS=a\+b@example.com,CN=a": subject(_CN, (Oid.EMAIL_ADDRESS, "a+b@example.com")),
    "SERIALNUMBER=42,CN=a": subject(_CN, (Oid.SERIAL_NUMBER, "42")),
    "OU=u,O=o,L=l,ST=s,C=DE": subject(
        (Oid.COUNTRY_NAME, "DE"), (Oid.STATE_OR_PROVINCE_NAME, "s"), (Oid.LOCALITY_NAME, "l"),
        (Oid.ORGANIZATION_NAME, "o"), (Oid.ORGANIZATIONAL_UNIT_NAME, "u"),
    ),
    "PSEUDONYM=p,TITLE=t,GENERATIONQUALIFIER=III,INITIALS=i,GIVENNAME=g,SN=s": subject(
        (Oid.SURNAME, "s"), (Oid.GIVEN_NAME, "g"), (Oid.INITIALS, "i"), (Oid.GENERATION_QUALIFIER, "III"),
        (Oid.TITLE, "t"), (Oid.PSEUDONYM, "p"),
    ),
    "UID=u7,DC=example,DC=com": subject(
        (Oid.DOMAIN_COMPONENT, "com"), (Oid.DOMAIN_COMPONENT, "example"), (Oid.USER_ID, "u7")
    ),
    "2.5.4.17=10115,2.5.4.9=Main St 1": subject((Oid.STREET_ADDRESS, "Main St 1"), (Oid.POSTAL_CODE, "10115")),
    "2.5.4.97=VAT-1,2.5.4.15=Shop": subject((Oid.BUSINESS_CATEGORY, "Shop"), (Oid.ORGANIZATION_IDENTIFIER, "VAT-1")),
    "2.5.4.46=q,1.3.6.1.4.1.311.60.2.1.3=DE": subject((Oid.JURISDICTION_COUNTRY_NAME, "DE"), (Oid.DN_QUALIFIER, "q")),
    r"CN=J\C3\BCrgen \E6\9D\8E": subject((Oid.COMMON_NAME, "Jürgen 李")),
    r"2.5.4.9=Stra\C3\9Fe": subject((Oid.STREET_ADDRESS, "Straße")),
    r"O=A\, B \+ \"C\"\; \<\\\>=/#": subject((Oid.ORGANIZATION_NAME, 'A, B + "C"; <\\>=/#')),
    r"OU=\ ,O=\#1\7E\09,CN=\ a\ ": subject(
        (Oid.COMMON_NAME, " a "), (Oid.ORGANIZATION_NAME, "#1~\t"), (Oid.ORGANIZATIONAL_UNIT_NAME, " ")
    ),
    "CN=a+UID=u7": x509.Name([_BOTH]),
    "CN=a,CN=Users": subject((Oid.COMMON_NAME, "Users"), _CN),
}  # fmt: skip
