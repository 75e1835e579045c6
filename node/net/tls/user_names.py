"""Which user a client's certificate names, spelled as RabbitMQ spells it.

Warren 0.3 spelled some names in another way. A user who exists under that spelling keeps the certificate, so an
upgrade never moves a client to another user.
"""

import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.x509.oid import NameOID

from node.net.tls.parsing import X509_ERRORS

_ATTRIBUTES: Final = {
    NameOID.COMMON_NAME: "CN",
    NameOID.COUNTRY_NAME: "C",
    NameOID.DOMAIN_COMPONENT: "DC",
    NameOID.EMAIL_ADDRESS: "EMAILADDRESS",
    NameOID.GENERATION_QUALIFIER: "GENERATIONQUALIFIER",
    NameOID.GIVEN_NAME: "GIVENNAME",
    NameOID.INITIALS: "INITIALS",
    NameOID.LOCALITY_NAME: "L",
    NameOID.ORGANIZATION_NAME: "O",
    NameOID.ORGANIZATIONAL_UNIT_NAME: "OU",
    NameOID.PSEUDONYM: "PSEUDONYM",
    NameOID.SERIAL_NUMBER: "SERIALNUMBER",
    NameOID.STATE_OR_PROVINCE_NAME: "ST",
    NameOID.SURNAME: "SN",
    NameOID.TITLE: "TITLE",
    NameOID.USER_ID: "UID",
}
"""RabbitMQ writes all others as numbers, the street too."""
_ESCAPES: Final = {byte: f"\\{byte:02X}" for byte in (*range(32), *range(126, 256))} | {
    byte: f"\\{chr(byte)}" for byte in b'"+,;<>\\'
}
_SAN_TYPES: Final[dict[str, type[x509.DNSName | x509.RFC822Name | x509.UniformResourceIdentifier]]] = {
    "dns": x509.DNSName,
    "email": x509.RFC822Name,
    "uri": x509.UniformResourceIdentifier,
}
_STRING_ENCODINGS: Final = {0x0C: "utf-8", 0x13: "ascii", 0x14: "latin-1", 0x16: "ascii"}
"""By ASN.1 tag: UTF8String, PrintableString, TeletexString, IA5String."""


@dataclass(slots=True, frozen=True)
class NameRule:
    """What names the user. The settings `tls_login_from`, `tls_login_san_type` and `tls_login_san_index`."""

    login_from: str
    san_type: str = "dns"
    san_index: int = 0

    def user(self, certificate: x509.Certificate, has_user: Callable[[str], bool]) -> str:
        """The user whom a certificate names; "" if it names nobody."""
        if self.login_from == "subject_alternative_name":
            names = _alternative_names(certificate, self.san_type)
            return names[self.san_index] if self.san_index < len(names) else ""
        subject = certificate.subject
        if self.login_from == "distinguished_name":
            name, former = _distinguished_name(subject), subject.rfc4514_string()
        else:
            names = [str(each.value) for each in subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
            name, former = ",".join(names), next(iter(names), "")
        return former if has_user(former) else name


def certified_user(session: ssl.SSLObject, rule: NameRule, has_user: Callable[[str], bool]) -> str:
    """The user whom the certificate of the other end names; "" without a certificate."""
    encoded = session.getpeercert(binary_form=True)
    if not encoded:
        return ""
    try:
        return rule.user(x509.load_der_x509_certificate(encoded), has_user)
    except X509_ERRORS:
        return ""  # such a certificate names nobody


def _distinguished_name(subject: x509.Name) -> str:
    """Last part first, without blanks: `O=example,CN=alice` for /CN=alice/O=example."""
    return ",".join("+".join(map(_format_attribute, part)) for part in reversed(subject.rdns))


def _format_attribute(attribute: x509.NameAttribute[str | bytes]) -> str:
    r"""Each byte of UTF-8 beyond ASCII is escaped by itself: `CN=J\C3\BCrgen`."""
    value = attribute.value
    pieces = [_ESCAPES.get(byte, chr(byte)) for byte in (value.encode() if isinstance(value, str) else value)]
    if pieces and pieces[0] in (" ", "#"):
        pieces[0] = f"\\{pieces[0]}"
    if pieces and pieces[-1] == " ":
        pieces[-1] = "\\ "
    return f"{_ATTRIBUTES.get(attribute.oid, attribute.oid.dotted_string)}={''.join(pieces)}"


def _alternative_names(certificate: x509.Certificate, san_type: str) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    if san_type == "other_name":
        return [_der_string(each.value) for each in names.get_values_for_type(x509.OtherName)]
    return names.get_values_for_type(_SAN_TYPES[san_type])


def _der_string(encoded: bytes) -> str:
    """The text of an ASN.1 string, such as a user principal name of Windows; "" for another value."""
    if encoded[0] not in _STRING_ENCODINGS:
        return ""
    length_bytes = encoded[1] & 0x7F if encoded[1] & 0x80 else 0
    return encoded[2 + length_bytes :].decode(_STRING_ENCODINGS[encoded[0]])
