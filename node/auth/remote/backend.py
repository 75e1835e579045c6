"""What a node needs of a server that decides logins and permissions."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from node.auth.client_tls import load_client_tls
from node.session.access.remote_grant import AccessQuestion


@dataclass(slots=True, frozen=True)
class Login:
    """Without a `password`, something else has verified the user: a certificate, or the node's settings.

    With `must_be_token`, only OAuth 2 may accept it: a real password can have the form of a token too.
    """

    user: str
    password: str | None = field(repr=False)
    address: str = ""
    vhost: str = ""
    client_id: str = ""
    must_be_token: bool = False


@dataclass(slots=True, frozen=True)
class Account:
    """A user whom the server has accepted. `dn` and `bind` are for LDAP's queries: the entry, and how it logs in."""

    user: str
    tags: tuple[str, ...] = ()
    dn: str = ""
    bind: tuple[str, str] | None = field(default=None, repr=False)


class Unavailable(Exception):
    """The server has not decided. The text is for the log, and has no secret.

    `is_down`: it was not reached. Otherwise the request may be at fault, and others may succeed.
    """

    def __init__(self, text: str, *, is_down: bool = False) -> None:
        super().__init__(text)
        self.is_down = is_down


class Backend(Protocol):
    """Its requests raise Unavailable.

    Attributes:
        name: for the log.
        requests_max: logins that run at once, and as many questions.
        open_kinds: the kinds of questions that it always allows.
        has_topics: False if it refuses every routing key because nothing is set up to decide them.
    """

    name: str
    requests_max: int
    open_kinds: frozenset[str]
    has_topics: bool

    async def log_in(self, login: Login) -> Account | None:
        """None: refused."""

    async def decide(
        self, account: Account, question: AccessQuestion, *, address: str, client_id: str
    ) -> bool: ...

    async def close(self) -> None: ...


def question_fields(
    question: AccessQuestion, own: Mapping[str, str], *, user: str, client_id: str
) -> dict[str, str]:
    """A question under the names that RabbitMQ gives all its backends. `own` are those of one backend."""
    kind, vhost, name, action, routing_key = question
    who, client = {"username": user, "vhost": vhost}, {"client_id": client_id} if client_id else {}
    resource = {} if kind == "vhost" else {"resource": kind, "name": name, "permission": action}
    if kind != "topic":
        return {**who, **resource, **own, **client}
    variables = {f"variable_map.{each}": value for each, value in (client | who).items()}
    return {**who, **resource, **own, "routing_key": routing_key, **variables}


def client_tls_context(
    prefix: str, *, ca: Path | None, certificate: Path | None, key: Path | None
) -> ssl.SSLContext:
    """See `load_client_tls`. `prefix` is that of the settings."""
    return load_client_tls(lambda name: f"{prefix}_{name}", ca=ca, certificate=certificate, key=key)
