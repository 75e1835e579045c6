"""An OAuth 2 server in a few lines: it has a key, and signs tokens for whoever asks."""

import json
import time
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

AUDIENCE = "rabbitmq"
HOUR_S = 3600


def public_pem(key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> bytes:
    """The key that everybody may know."""
    return key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )


class Signer:
    """Signs with an RSA key. Args: key_id: its name in the set of keys, and in the tokens."""

    def __init__(self, key_id: str = "k1") -> None:
        self.key_id = key_id
        self.key = rsa.generate_private_key(65537, 2048)
        self.signing_key = jwt.Key.load(self.key, "RS256")

    @property
    def member(self) -> dict[str, Any]:
        """The public key as a member of a JSON Web Key Set."""
        public = jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key(), as_dict=True)
        return {**public, "kid": self.key_id, "use": "sig"}

    @property
    def key_set(self) -> bytes:
        """The set, with this key alone."""
        return json.dumps({"keys": [self.member]}).encode()

    def write(self, path: Path) -> Path:
        """The set as a file."""
        path.write_bytes(self.key_set)
        return path

    def token(self, *scopes: str, headers: dict[str, Any] | None = None, **claims: Any) -> str:
        """A token that is right, but for the claims that are given. None leaves one out."""
        all_claims = {"aud": AUDIENCE, "exp": int(time.time()) + HOUR_S, "sub": "anna", "scope": list(scopes)}
        all_claims |= claims
        present = {name: value for name, value in all_claims.items() if value is not None}
        return jwt.encode(present, self.signing_key, headers={"kid": self.key_id, **(headers or {})})
