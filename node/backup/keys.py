"""The keys of encrypted backups, and the only use of the age library.

As in age, a recipient is a public key and an identity is a private one. No error repeats what it was given as a key,
because that may be a private one.
"""

import io
import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime

import pyrage

from node.backup.errors import Damaged
from node.config.settings import ConfigError

_PUBLIC = "age1"
_PRIVATE = "AGE-SECRET-KEY-"
_OTHER_IDENTITIES = ("AGE-PLUGIN-", "AGE-SECRET-KEY-PQ-")
_ZERO = _PUBLIC + "q" * 52
"""How the key of zero bytes begins, a common placeholder. The library accepts it, and then panics."""
_WORD = re.compile(r"""[^\s,"']+""")
_ONLY_X25519 = "SSH, plugin and post-quantum keys are not supported"


def encrypt(data: bytes, recipients: Sequence[str]) -> bytes:
    """An age file that the private key of any one of the recipients opens."""
    encrypted = io.BytesIO()  # the library's function for bytes would hold the result twice
    pyrage.encrypt_io(io.BytesIO(data), encrypted, list(map(pyrage.x25519.Recipient.from_str, recipients)))
    return encrypted.getvalue()


class Identities:
    """Private keys, as `parse_identities` gives them. There may be none."""

    def __init__(self, keys: Iterable[str] = ()) -> None:
        self._keys = {str(key.to_public()): key for key in map(pyrage.x25519.Identity.from_str, keys)}

    @property
    def recipients(self) -> list[str]:
        """Their public keys."""
        return list(self._keys)

    def matching(self, recipients: Sequence[str]) -> str | None:
        """The first of the recipients whose private key is here."""
        return next((each for each in recipients if each in self._keys), None)

    def decrypt(self, data: bytes, name: str) -> bytes:
        """Raises Damaged."""
        try:
            decrypted: bytes = pyrage.decrypt(data, list(self._keys.values()))
        except pyrage.DecryptError as error:
            raise Damaged(f"{name} cannot be decrypted ({error})") from None
        return decrypted


def generate() -> tuple[str, str]:
    """The text of a new identity file, as age-keygen writes it, and its public key."""
    key = pyrage.x25519.Identity.generate()
    created = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
    return f"# created: {created}\n# public key: {key.to_public()}\n{key}\n", str(key.to_public())


def has_private_key(text: str) -> bool:
    return _PRIVATE in text.upper()


def parse_recipients(text: str, source: str) -> list[str]:
    """The public keys in a text, at least one. `source` names the text in a ConfigError."""
    recipients = []
    for place, word in _words(text, source):
        if has_private_key(word):
            raise ConfigError(
                f"{place} has a private key: give its public key, which begins with {_PUBLIC}, "
                "and keep the private one away from where backups are taken"
            )
        if word.lower().startswith(_ZERO):
            raise ConfigError(f"{place} has a placeholder, not a key: make one with warren keygen")
        try:
            recipients.append(str(pyrage.x25519.Recipient.from_str(word.lower())))
        except pyrage.RecipientError:
            raise ConfigError(
                f"{place} is not a public key of age, or is mistyped: such a key begins with {_PUBLIC} and has "
                f"62 characters ({_ONLY_X25519})"
            ) from None
    if not recipients:
        raise ConfigError(f"{source} has no public key")
    return recipients


def parse_identities(text: str, source: str) -> list[str]:
    """The private keys in a text, at least one. `source` names the text in a ConfigError.

    Keys of other kinds are passed over, since the file may serve other programs too, and they open no backup.
    """
    keys = []
    for place, word in _words(text, source):
        if word.lower().startswith(_PUBLIC):
            raise ConfigError(f"{place} has a public key: give the private key, which begins with {_PRIVATE}")
        if word.upper().startswith(_OTHER_IDENTITIES):
            continue
        try:
            keys.append(str(pyrage.x25519.Identity.from_str(word.upper())))
        except pyrage.IdentityError:
            raise ConfigError(
                f"{place} is not a private key of age, or is mistyped: such a key begins with {_PRIVATE} and has "
                f"74 characters ({_ONLY_X25519})"
            ) from None
    if not keys:
        raise ConfigError(f"{source} has no private key that begins with {_PRIVATE}1 ({_ONLY_X25519})")
    return keys


def _words(text: str, source: str) -> Iterator[tuple[str, str]]:
    """What stands outside the comments, each word after its place. Commas and quotes come with variables."""
    lines = text.rstrip().split("\n")
    for number, line in enumerate(lines, 1):
        for word in _WORD.findall(line.partition("#")[0]):
            yield (f"line {number} of {source}" if len(lines) > 1 else source), word
