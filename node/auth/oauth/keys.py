"""The public keys that tokens are signed with: from PEM, or from a JSON Web Key Set (RFC 7517).

Each key is bound to the algorithms of its kind. This prevents algorithm confusion, such as a public key used as the
secret of HS256. A token without a signature fits no key.
"""

import json
import re
from dataclasses import dataclass
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import load_pem_public_key

RSA_BITS: Final = range(2048, 8193)
"""Shorter keys can be broken, and longer ones take too long."""
RSA_ALGORITHMS: Final = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
CURVE_ALGORITHMS: Final = {"secp256r1": ("ES256",), "secp384r1": ("ES384",), "secp521r1": ("ES512",)}
ED25519_ALGORITHMS: Final = ("EdDSA",)
ALGORITHMS: Final = (*RSA_ALGORITHMS, "ES256", "ES384", "ES512", *ED25519_ALGORITHMS)
KEYS_MAX: Final = 100

_PEM = re.compile(rb"-----BEGIN ([A-Z ]+)-----.*?-----END \1-----", re.DOTALL)
_JWK_PUBLIC_FIELDS: Final = ("kty", "crv", "n", "e", "x", "y")
_UAA_ALGORITHMS: Final = {"SHA256withRSA": "RS256", "SHA384withRSA": "RS384", "SHA512withRSA": "RS512"}

type PublicKey = RSAPublicKey | EllipticCurvePublicKey | Ed25519PublicKey


class KeysError(Exception):
    """No usable keys; the text is a one-line reason."""


@dataclass(slots=True, frozen=True)
class Key:
    """A public key, its `kid` if it has one, and the algorithms that it may verify."""

    id: str | None
    public: PublicKey
    algorithms: tuple[str, ...]


def read_keys(data: bytes) -> list[Key]:
    """Read the keys of a file, or of an answer. Keys of no use for tokens are left out. Raises KeysError."""
    is_pem = b"-----BEGIN" in data and not data.lstrip().startswith(b"{")  # a set may have PEM inside
    keys = _read_pem(data) if is_pem else _read_jwks(data)
    if not keys:
        raise KeysError("there is no public key for signatures in it")
    if len(keys) > KEYS_MAX:
        raise KeysError(f"there are more than {KEYS_MAX} keys in it")
    return keys


def _read_pem(data: bytes) -> list[Key]:
    keys = []
    for block in _PEM.finditer(data):
        if b"PRIVATE" in block[1]:
            raise KeysError("there is a private key in it, and the node must have public ones only")
        try:
            if block[1] == b"CERTIFICATE":
                public: Any = x509.load_pem_x509_certificate(block[0]).public_key()
            else:
                public = load_pem_public_key(block[0])
        except ValueError, UnsupportedAlgorithm:
            raise KeysError("there is a key in it that cannot be read") from None
        if algorithms := _algorithms(public):
            keys.append(Key(None, public, algorithms))
    return keys


def _read_jwks(data: bytes) -> list[Key]:
    try:
        document = json.loads(data)
        entries = [document] if "kty" in document else document["keys"]
    except ValueError, RecursionError, KeyError, TypeError:
        raise KeysError("it is neither PEM nor a JSON Web Key Set") from None
    members = [each for each in entries if isinstance(each, dict)] if isinstance(entries, list) else []
    return [key for each in members if (key := _read_jwk(each)) is not None]


def _read_jwk(member: dict[str, Any]) -> Key | None:
    """A key of a set; None: it is not for signatures, or of a kind that is not known here."""
    name, algorithm = member.get("kid"), member.get("alg")
    if member.get("use", "sig") != "sig" or member.get("kty") not in ("RSA", "EC", "OKP"):
        return None
    try:
        public = _public_key(member)
    except jwt.PyJWTError, ValueError, TypeError, AttributeError, UnsupportedAlgorithm:
        return None
    algorithm = _UAA_ALGORITHMS.get(str(algorithm), algorithm)
    algorithms = tuple(each for each in _algorithms(public) if algorithm in (None, each))
    return Key(name if isinstance(name, str) else None, public, algorithms) if algorithms else None


def _public_key(member: dict[str, Any]) -> Any:
    """UAA also writes the key in PEM, as `value`. It counts where the numbers are missing."""
    if "value" in member and "n" not in member and "x" not in member:
        return load_pem_public_key(member["value"].encode())
    return jwt.PyJWK({part: member[part] for part in _JWK_PUBLIC_FIELDS if part in member}).key


def _algorithms(public: object) -> tuple[str, ...]:
    """The algorithms that this key may verify; empty if it is unusable."""
    if isinstance(public, RSAPublicKey):
        return RSA_ALGORITHMS if public.key_size in RSA_BITS else ()
    if isinstance(public, EllipticCurvePublicKey):
        return CURVE_ALGORITHMS.get(public.curve.name, ())
    return ED25519_ALGORITHMS if isinstance(public, Ed25519PublicKey) else ()
