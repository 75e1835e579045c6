"""The keys of encrypted backups, and the only use of the age library.

As in age, a recipient is a public key and an identity is a private one. No error repeats what it was given as a key,
because that may be a private one.
"""

import io
import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

import pyrage

from node.backup import ssh_keys
from node.backup.errors import DamagedBackup
from node.config.settings import ConfigError

_AGE_PUBLIC_PREFIX = "age1"
_SSH_PREFIX = "ssh-"
_AGE_PRIVATE_PREFIX = "AGE-SECRET-KEY-"
_UNSUPPORTED_PREFIXES = ("AGE-PLUGIN-", "AGE-SECRET-KEY-PQ-")
_PLACEHOLDER_KEY_PREFIX = _AGE_PUBLIC_PREFIX + "q" * 52
"""How the key of zero bytes begins, a common placeholder. The library accepts it, and then panics."""
_WORD = re.compile(r"""[^\s,"']+""")
_KEY_IN_COMMENT = re.compile(rf"(?i:{_AGE_PUBLIC_PREFIX}\w{{20,}}|{_AGE_PRIVATE_PREFIX}\S+)|AAAA\S{{40,}}")
_PUTTY_PUBLIC, _PUTTY_PRIVATE = "BEGIN SSH2 PUBLIC KEY", "PuTTY-User-Key-File"
_SSH_PRIVATE_MARKER = "PRIVATE KEY-----"
_KEY_KINDS_HINT = "SSH keys work too, but plugin and post-quantum keys are not supported"


def encrypt(data: bytes, recipients: Sequence[str]) -> bytes:
    """An age file that the private key of any one of the recipients opens."""
    encrypted = io.BytesIO()  # the library's function for bytes would hold the result twice
    pyrage.encrypt_io(io.BytesIO(data), encrypted, list(map(_recipient, recipients)))
    return encrypted.getvalue()


def _recipient(public: str) -> Any:
    return (pyrage.ssh if public.startswith(_SSH_PREFIX) else pyrage.x25519).Recipient.from_str(public)


def name_of(recipient: str) -> str:
    """What a person knows a public key by: that of age by itself, and that of SSH by its fingerprint."""
    try:
        return ssh_keys.fingerprint(recipient) if recipient.startswith(_SSH_PREFIX) else recipient
    except ValueError:  # a manifest may have any text
        return recipient


class Identity(NamedTuple):
    """A public key, and the library's object for its private key."""

    recipient: str
    key: object


class Identities:
    """Private keys, as `parse_identities` gives them. There may be none."""

    def __init__(self, keys: Iterable[Identity] = ()) -> None:
        self._keys = dict(keys)

    @property
    def recipients(self) -> list[str]:
        """Their public keys."""
        return list(self._keys)

    def matching(self, recipients: Sequence[str]) -> str | None:
        """The first of the recipients whose private key is here."""
        return next((each for each in recipients if each in self._keys), None)

    def decrypt(self, data: bytes, name: str) -> bytes:
        """Raises DamagedBackup."""
        try:
            decrypted: bytes = pyrage.decrypt(data, list(self._keys.values()))
        except pyrage.DecryptError as error:
            raise DamagedBackup(f"{name} cannot be decrypted ({error})") from None
        return decrypted


def generate() -> tuple[str, str]:
    """The text of a new identity file, as age-keygen writes it, and its public key."""
    key = pyrage.x25519.Identity.generate()
    created = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
    return f"# created: {created}\n# public key: {key.to_public()}\n{key}\n", str(key.to_public())


def throwaway_identity() -> Identity:
    """A new key, for data that nobody shall read once this process has ended."""
    key = pyrage.x25519.Identity.generate()
    return Identity(str(key.to_public()), key)


def has_private_key(text: str) -> bool:
    return _AGE_PRIVATE_PREFIX in text.upper() or _SSH_PRIVATE_MARKER in text or _PUTTY_PRIVATE in text


def parse_recipients(text: str, source: str) -> list[str]:
    """The public keys in a text, at least one. `source` names the text in a ConfigError."""
    if _SSH_PRIVATE_MARKER in text or _PUTTY_PRIVATE in text:
        raise ConfigError(f"{source} has a private key: give its public key, which `ssh-keygen -y` prints")
    if _PUTTY_PUBLIC in text:
        raise ConfigError(f"{source} is not in OpenSSH's format: convert it with `ssh-keygen -i -f FILE`")
    recipients = [
        (_parse_ssh_recipient if ssh_keys.PUBLIC_KEY_PATTERN.match(word) else _parse_age_recipient)(
            word, place=place
        )
        for place, word in _key_tokens(text, source)
    ]
    if not recipients:
        raise ConfigError(f"{source} has no public key")
    return recipients


def _parse_age_recipient(word: str, *, place: str) -> str:
    if has_private_key(word):
        raise ConfigError(
            f"{place} has a private key: give its public key, which begins with {_AGE_PUBLIC_PREFIX}, "
            "and keep the private one away from where backups are taken"
        )
    if word.lower().startswith(_PLACEHOLDER_KEY_PREFIX):
        raise ConfigError(f"{place} has a placeholder, not a key: make one with warren keygen")
    try:
        return str(pyrage.x25519.Recipient.from_str(word.lower()))
    except pyrage.RecipientError:
        raise ConfigError(
            f"{place} is not a public key of age, or is mistyped: such a key begins with {_AGE_PUBLIC_PREFIX} and has "
            f"62 characters ({_KEY_KINDS_HINT})"
        ) from None


def _parse_ssh_recipient(word: str, *, place: str) -> str:
    """In the one spelling that its private key gives too."""
    try:
        public = ssh_keys.checked_public(word)
        _recipient(public)
    except ValueError, pyrage.RecipientError:
        raise ConfigError(
            f"{place} has an SSH key that is mistyped, or is not {ssh_keys.SUPPORTED_KINDS_TEXT}"
        ) from None
    return public


def _refuse_passphrase(source: str) -> bytes:
    raise ConfigError(
        f"the SSH key in {source} has a passphrase: run this in a terminal, or give a copy from which "
        "`ssh-keygen -p -N '' -f COPY` has removed it"
    )


def parse_identities(text: str, source: str, ask: ssh_keys.AskPassphrase | None = None) -> list[Identity]:
    """The private keys in a text, at least one. `source` names the text in a ConfigError.

    Keys of age's other kinds are passed over, since the file may serve other programs too, and they open no backup.
    """
    text = re.sub(r"#.*", "", text)
    if _PUTTY_PRIVATE in text:
        raise ConfigError(f"{source} is in PuTTY's format: export it as an OpenSSH key with PuTTYgen")
    keys = []
    for block in ssh_keys.PRIVATE_KEY_PATTERN.finditer(text):
        public, private = ssh_keys.read_private(block, source, ask or _refuse_passphrase)
        keys.append(
            Identity(_parse_ssh_recipient(public, place=source), pyrage.ssh.Identity.from_buffer(private))
        )
    text = ssh_keys.PRIVATE_KEY_PATTERN.sub(lambda block: "\n" * block[0].count("\n"), text)
    if _SSH_PRIVATE_MARKER in text:
        raise ConfigError(f"the SSH key in {source} lacks its first or its last line")
    for place, word in _key_tokens(text, source):
        if not word.upper().startswith(_UNSUPPORTED_PREFIXES) and " ".join(word.split()) not in dict(keys):
            keys.append(_parse_age_identity(word, place=place))
    if not keys:
        raise ConfigError(
            f"{source} has no private key that begins with {_AGE_PRIVATE_PREFIX}1 ({_KEY_KINDS_HINT})"
        )
    return keys


def _parse_age_identity(word: str, *, place: str) -> Identity:
    if word.lower().startswith(_AGE_PUBLIC_PREFIX):
        raise ConfigError(
            f"{place} has a public key: give the private key, which begins with {_AGE_PRIVATE_PREFIX}"
        )
    if ssh_keys.PUBLIC_KEY_PATTERN.match(word):
        raise ConfigError(f"{place} has a public key: give the private key, which is the file without .pub")
    try:
        key = pyrage.x25519.Identity.from_str(word.upper())
    except pyrage.IdentityError:
        raise ConfigError(
            f"{place} is not a private key of age, or is mistyped: such a key begins with "
            f"{_AGE_PRIVATE_PREFIX} and has "
            f"74 characters ({_KEY_KINDS_HINT})"
        ) from None
    return Identity(str(key.to_public()), key)


def _key_tokens(text: str, source: str) -> Iterator[tuple[str, str]]:
    """What stands outside the comments, each word after its place. Commas and quotes come with variables.

    A public key of SSH is one word with its type. Its comment follows, but a variable may have further keys there.
    """
    lines = text.rstrip().split("\n")
    for number, line in enumerate(lines, 1):
        front, *rest = ssh_keys.PUBLIC_KEY_PATTERN.split(line.partition("#")[0])
        for word in (*_WORD.findall(front), *rest[::2], *_KEY_IN_COMMENT.findall(" ".join(rest[1::2]))):
            yield (f"line {number} of {source}" if len(lines) > 1 else source), word
