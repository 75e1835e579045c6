"""Finds what keeps gRPC from using a certificate between the nodes.

gRPC has a TLS library of its own (BoringSSL), which accepts less than the OpenSSL that serves clients. It reports most
of these faults as a closed socket, so they are named here before the first connection.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.x509.oid import ExtendedKeyUsageOID, PublicKeyAlgorithmOID, SignatureAlgorithmOID

from node.net.tls.parsing import X509_ERRORS

_NODE_KEY_TYPES: Final = ("RSA", "P-256", "P-384")
_CA_KEY_TYPES: Final = (*_NODE_KEY_TYPES, "P-224", "P-521", "Ed25519")
_KEY_TYPES: Final = {
    PublicKeyAlgorithmOID.RSAES_PKCS1_v1_5: "RSA",
    PublicKeyAlgorithmOID.RSASSA_PSS: "RSA-PSS",
    PublicKeyAlgorithmOID.ED25519: "Ed25519",
    PublicKeyAlgorithmOID.ED448: "Ed448",
    PublicKeyAlgorithmOID.DSA: "DSA",
}
_CURVES: Final = {
    "secp224r1": ("P-224", bytes.fromhex("06052b81040021")),
    "secp256r1": ("P-256", bytes.fromhex("06082a8648ce3d030107")),
    "secp384r1": ("P-384", bytes.fromhex("06052b81040022")),
    "secp521r1": ("P-521", bytes.fromhex("06052b81040023")),
}
"""The usual name, and the OID in DER. A certificate without the OID spells out the parameters of its curve."""
_PURPOSES: Final = {
    ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth",
    ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth",
}
_HASHES: Final = (hashes.SHA1, hashes.SHA224, hashes.SHA256, hashes.SHA384, hashes.SHA512)


def find_faults(certificate: bytes, ca: bytes) -> list[str]:
    """Why other nodes with the same CA could not talk to this one; empty if nothing is found.

    Args:
        certificate: of the node, followed by those of intermediate CAs, in PEM.
        ca: the trusted CAs, in PEM.
    """
    try:
        own = x509.load_pem_x509_certificates(certificate)
        trusted = x509.load_pem_x509_certificates(ca)
        return [*_node_faults(own[0]), *_chain_faults(own, trusted)]
    except X509_ERRORS:
        return []  # OpenSSL has read them, and gRPC may


def _node_faults(certificate: x509.Certificate) -> Iterator[str]:
    if (key_type := _key_type(certificate)) not in _NODE_KEY_TYPES:
        yield f"its key is {key_type}, and must be RSA, P-256 or P-384"
    usage = _key_usage(certificate)
    if usage is not None and not usage.digital_signature:
        yield "its key usage lacks digitalSignature"


def _chain_faults(own: list[x509.Certificate], trusted: Sequence[x509.Certificate]) -> Iterator[str]:
    """Walk from the node's certificate to the first trusted one, of which only the key and its usage count."""
    current, *intermediates = own
    name = "it"
    while current not in trusted:
        yield from (f"{name} {fault}" for fault in _chain_member_faults(current))
        issuer = next((each for each in (*trusted, *intermediates) if each.subject == current.issuer), None)
        if issuer is None:
            yield (
                f"its CA {current.issuer.rfc4514_string()!r} is neither in cluster_ca_file nor, "
                "as an intermediate CA, behind the certificate"
            )
            return
        current, name = issuer, f"its CA {issuer.subject.rfc4514_string()!r}"
        intermediates = [each for each in intermediates if each != issuer]
        if (key_type := _key_type(issuer)) not in _CA_KEY_TYPES:
            yield f"{name} has a key that is {key_type}, and must have one of {', '.join(_CA_KEY_TYPES)}"
        usage = _key_usage(issuer)
        if usage is not None and not usage.key_cert_sign:
            yield f"{name} lacks the key usage keyCertSign"


def _chain_member_faults(certificate: x509.Certificate) -> Iterator[str]:
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.ExtendedKeyUsage):
            if missing := [name for oid, name in _PURPOSES.items() if oid not in extension.value]:
                yield f"lacks the extended key usage {' and '.join(missing)} (each node is server and client)"
        elif extension.critical and isinstance(extension.value, x509.UnrecognizedExtension):
            yield f"has the unknown critical extension {extension.oid.dotted_string}"
    if not _has_supported_signature(certificate):
        yield "is signed in a way that gRPC cannot verify (use SHA-256, and with PSS a salt of 32 bytes)"


def _has_supported_signature(certificate: x509.Certificate) -> bool:
    try:
        digest, parameters = certificate.signature_hash_algorithm, certificate.signature_algorithm_parameters
    except UnsupportedAlgorithm:
        return False
    if certificate.signature_algorithm_oid == SignatureAlgorithmOID.RSASSA_PSS and digest is not None:
        assert isinstance(parameters, padding.PSS)
        # The length of the salt has no getter.
        return getattr(parameters, "_salt_length", digest.digest_size) == digest.digest_size
    return digest is None or isinstance(digest, _HASHES)


def _key_type(certificate: x509.Certificate) -> str:
    algorithm = certificate.public_key_algorithm_oid
    if algorithm != PublicKeyAlgorithmOID.EC_PUBLIC_KEY:
        return _KEY_TYPES.get(algorithm, f"of the type {algorithm.dotted_string}")
    try:
        key = certificate.public_key()
    except UnsupportedAlgorithm, ValueError:
        return "on an unusual curve"
    assert isinstance(key, ec.EllipticCurvePublicKey)
    name, oid = _CURVES.get(key.curve.name, (key.curve.name, b""))
    return name if oid in certificate.tbs_certificate_bytes else f"{name} with explicit parameters"


def _key_usage(certificate: x509.Certificate) -> x509.KeyUsage | None:
    return next(
        (each.value for each in certificate.extensions if isinstance(each.value, x509.KeyUsage)), None
    )
