"""SSH keys as people keep them, turned into the forms that the age library reads."""

import base64
import hashlib
import re
import textwrap
import warnings
from collections.abc import Callable

from node.config.settings import ConfigError

SUPPORTED_KINDS_TEXT = "Ed25519, or RSA of 2048 to 4096 bits"
PUBLIC_KEY_PATTERN = re.compile(
    r"((?:sk-)?(?:ssh-(?:ed25519|rsa|dss)|ecdsa-sha2-nistp\d{3})(?:(?:-cert-v01)?@openssh\.com)?\s+AAAA[\w+/=]*)"
)
"""A type and a key, also of the types that cannot encrypt."""
PRIVATE_KEY_PATTERN = re.compile(
    r"-----BEGIN ([A-Z ]{0,16}PRIVATE KEY)-----((?:(?!-----).)*)-----END \1-----(?:\\[rn])*", re.DOTALL
)
_PEM_HEADER = re.compile(r"(?:Proc-Type|DEK-Info): \S+")

AskPassphrase = Callable[[str], bytes]
"""Gets the name of the key's source. Raises ConfigError."""


def checked_public(text: str) -> str:
    """A match of `PUBLIC_KEY_PATTERN` as OpenSSH spells it. Raises ValueError.

    The age library ignores what follows a key. The manifest would then name a key that no private one matches.
    """
    kind, encoded = text.split()
    rest = blob = base64.b64decode(encoded, validate=True)
    field = b""
    for _ in range(3 if kind == "ssh-rsa" else 2):
        end = 4 + int.from_bytes(rest[:4])
        field, rest = rest[4:end], rest[end:]
    if rest or not any(field):
        raise ValueError("bytes after the key, or a placeholder")
    return f"{kind} {base64.b64encode(blob).decode()}"


def fingerprint(public: str) -> str:
    """As `ssh-keygen -l` prints it. Raises ValueError."""
    digest = hashlib.sha256(base64.b64decode(public.partition(" ")[2])).digest()
    return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"


def read_private(block: re.Match[str], source: str, ask: AskPassphrase) -> tuple[str, bytes]:
    """Of a match of `PRIVATE_KEY_PATTERN`: the public key, and the private one in OpenSSH's format without a
    passphrase.
    """
    try:
        from cryptography.exceptions import InvalidTag, UnsupportedAlgorithm  # noqa: PLC0415 - Intel Macs lack it
        from cryptography.hazmat.primitives import serialization as forms  # noqa: PLC0415
    except ImportError:
        raise ConfigError(f"{source} has an SSH key, which needs `pip install cryptography bcrypt`") from None
    load = forms.load_ssh_private_key if block[1].startswith("OPENSSH") else forms.load_pem_private_key
    pem, problem = _normalize_pem(block), f"is damaged, or is not {SUPPORTED_KINDS_TEXT}"
    try:
        with warnings.catch_warnings(action="ignore"):  # of DSA, which the age library refuses anyway
            try:
                key = load(pem, None)
            except TypeError:
                problem = "does not open with this passphrase"
                key = load(pem, ask(source))
            public = key.public_key().public_bytes(forms.Encoding.OpenSSH, forms.PublicFormat.OpenSSH)
            private = key.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.OpenSSH, forms.NoEncryption())
    except UnsupportedAlgorithm:
        raise ConfigError(
            f"the SSH key in {source} is not {SUPPORTED_KINDS_TEXT}, or has an unusual "
            "cipher, which `ssh-keygen -p` replaces"
        ) from None
    except ValueError, TypeError, InvalidTag:
        raise ConfigError(f"the SSH key in {source} {problem}") from None
    return public.decode(), private


def _normalize_pem(block: re.Match[str]) -> bytes:
    """Variables and YAML indent the lines, join them, or spell their ends with a backslash."""
    body = re.sub(r"\\[rn]", "\n", block[2])
    headers = _PEM_HEADER.findall(body)
    lines = textwrap.wrap("".join(_PEM_HEADER.sub("", body).split()), 64)
    lines = [*headers, "", *lines] if headers else lines
    return "\n".join([f"-----BEGIN {block[1]}-----", *lines, f"-----END {block[1]}-----\n"]).encode()
