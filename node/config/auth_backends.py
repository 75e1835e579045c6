"""The setting `auth_backends`, and the addresses of the servers that it needs."""

from typing import Final, NamedTuple
from urllib.parse import urlsplit

REMOTE_BACKENDS: Final = ("ldap", "http")
BACKENDS: Final = ("internal", "oauth2", *REMOTE_BACKENDS)


class BackendPair(NamedTuple):
    """One place in the chain: `authn` checks who a user is, and `authz` has the permissions."""

    authn: str
    authz: str

    def __str__(self) -> str:
        return self.authn if self.authn == self.authz else f"{self.authn}+{self.authz}"


def parse_backend_chain(value: object) -> tuple[BackendPair, ...]:
    """Read `ldap+internal,internal`, or a list of such items. Raises ValueError with the reason."""
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    return tuple(parse_backend_pair(text) for item in items if (text := str(item).strip()))


def parse_backend_pair(text: str) -> BackendPair:
    authn, plus, authz = [part.strip() for part in text.partition("+")]
    step = BackendPair(authn, authz if plus else authn)
    if not set(step) <= set(BACKENDS):
        raise ValueError(f"{text!r} is none of {', '.join(BACKENDS)}, and no pair such as ldap+internal")
    if step.authz == "oauth2" != step.authn:
        raise ValueError(f"{text!r}: oauth2 has permissions only for its own logins")
    return step


def check_url(text: str, *schemes: str) -> str:
    """Raises ValueError, which does not quote it: it may have a password."""
    try:
        url = urlsplit(text)
        is_valid = url.scheme in schemes and url.port != 0 and bool((url.hostname or "").encode("idna"))
    except ValueError:
        is_valid = False
    if not is_valid or any(character.isspace() for character in text):
        raise ValueError(f"must be a URL that begins with {' or '.join([f'{each}://' for each in schemes])}")
    if "ldap" in schemes and ("@" in text or text.rstrip("/").count("/") > 2):
        raise ValueError("must name a host and a port only, such as ldaps://ldap.example.org:636")
    return text
