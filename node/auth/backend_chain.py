"""The chain of `auth_backends`: each is tried in turn, until one accepts the login. A failing one counts as a no.

In a pair such as `ldap+internal`, the first one checks who the user is, and the second one has the permissions.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from node.auth.remote.backend import Account, Backend, Login
from node.auth.remote.server import RemoteServer
from node.config.auth_backends import BackendPair
from node.config.settings import Config
from node.session.access.token_scopes import Identity, TryLater
from node.session.interfaces import BAD_CREDENTIALS
lazy from node.auth.remote.http_service import HttpService  # few nodes need it
lazy from node.auth.remote.ldap_directory import LdapDirectory  # few nodes need its library


class LocalBackends(NamedTuple):
    """What the node decides by itself.

    Args:
        check: takes `internal` or `oauth2`. None: the login is not for this backend.
        tags_of: a stored user; None: there is none of that name.
    """

    check: Callable[[str, Login], Awaitable[Identity | str | None]]
    tags_of: Callable[[str], tuple[str, ...] | None]


class BackendChain:
    """`servers` are by the names of their backends."""

    def __init__(self, steps: Sequence[BackendPair], servers: Mapping[str, RemoteServer]) -> None:
        self._backend_pairs = steps
        self._servers = servers

    async def close(self) -> None:
        for server in self._servers.values():
            await server.close()

    async def identify(self, login: Login, local: LocalBackends) -> Identity | str:
        """If one backend could not decide, the client is told to try later: its password may be right."""
        refusal = BAD_CREDENTIALS
        for step in self._backend_pairs:
            if login.must_be_token and step.authn != "oauth2":
                continue
            answer = await self._try_backend(step, login, local)
            if isinstance(answer, Identity):
                return answer
            if answer not in (None, BAD_CREDENTIALS) and not isinstance(refusal, TryLater):
                refusal = answer or refusal
        return refusal

    async def _try_backend(
        self, step: BackendPair, login: Login, local: LocalBackends
    ) -> Identity | str | None:
        account: Account | Identity | str | None
        if step.authn in self._servers:
            account = await self._servers[step.authn].log_in(login)
        else:
            account = await local.check(step.authn, login)
        if account is None or isinstance(account, str):
            return account
        if step.authn == step.authz:
            if isinstance(account, Identity):
                return account
            return Identity(account.user, self._servers[step.authz].grant(account, login))
        if isinstance(account, Account):
            tags = account.tags
        else:
            tags = account.grant.tags if account.grant is not None else local.tags_of(account.user) or ()
        return await self._authorize(step.authz, replace(login, user=account.user), tags, local)

    async def _authorize(
        self, backend: str, login: Login, tags: tuple[str, ...], local: LocalBackends
    ) -> Identity | str:
        """As in RabbitMQ, a server must accept the password too, and an HTTP service gives no tags in this place."""
        if backend == "internal":
            if local.tags_of(login.user) is None:
                return "its login is right, but it needs a stored user of its name, which has its permissions"
            return Identity(login.user, None, tags)
        server = self._servers[backend]
        account = await server.log_in(login)
        if isinstance(account, str):
            return account
        tags = tuple(dict.fromkeys(tags if backend == "http" else (*tags, *account.tags)))
        return Identity(login.user, server.grant(replace(account, tags=tags), login))


def make_chain(config: Config) -> BackendChain | None:
    """None: `auth_backends` is not set. Raises ConfigError."""
    if not config.auth_backends:
        return None
    backends: dict[str, Backend] = {}
    if any("http" in step for step in config.auth_backends):
        backends["http"] = HttpService(config)
    if any("ldap" in step for step in config.auth_backends):
        backends["ldap"] = LdapDirectory(config)
    servers = {
        name: RemoteServer(
            backend,
            ttl_ms=config.auth_cache_ttl_ms,
            timeout_ms=config.auth_timeout_ms,
            caches_refusals=config.auth_cache_refusals,
        )
        for name, backend in backends.items()
    }
    return BackendChain(config.auth_backends, servers)
