"""Logs users in by a bind to an LDAP server, and decides their tags and permissions by queries (ldap_queries.py).

The library blocks, so each request runs in a thread. It has a connection of its own: none is ever idle, or bound as
somebody else.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Final

from node.auth.remote.backend import Account, Login, Unavailable, client_tls_context, question_fields
from node.auth.remote.ldap_connection import (
    ANONYMOUS,
    Bind,
    BindRefused,
    LdapConnection,
    LdapServers,
    is_text,
)
from node.auth.remote.ldap_queries import (
    Context,
    Query,
    always,
    check_attribute,
    fill,
    fill_dn,
    is_true,
    read_query,
    read_tag_queries,
    variables_of,
)
from node.config.settings import Config, ConfigError
from node.session.access.remote_grant import AccessQuestion

_AS_USER: Final = "as_user"


class LdapDirectory:
    """A `Backend`. Raises ConfigError."""

    name = "the LDAP server"
    requests_max = 16
    has_topics = True

    def __init__(self, config: Config) -> None:
        self._config = config
        resource = _read(config, "ldap_resource_query", _read_optional_query)
        self._queries = {
            "vhost": _read(config, "ldap_vhost_query", _read_optional_query),
            "queue": resource,
            "exchange": resource,
            "topic": _read(config, "ldap_topic_query", read_query),
        }
        self._tag_queries = _read(config, "ldap_tag_queries", read_tag_queries)
        if config.ldap_lookup_attribute:
            _read(config, "ldap_lookup_attribute", check_attribute)
        self.open_kinds = frozenset(kind for kind, query in self._queries.items() if query is always)
        self._lookup_bind = _bind_of("ldap_lookup_bind", config.ldap_lookup_bind, config.ldap_lookup_password)
        self._query_bind = _bind_of("ldap_query_bind", config.ldap_query_bind, config.ldap_query_password)
        self._group_base = config.ldap_group_base or config.ldap_lookup_base
        tls = client_tls_context(
            "ldap", ca=config.ldap_ca_file, certificate=config.ldap_certificate_file, key=config.ldap_key_file
        )
        self._servers = LdapServers(config.ldap_servers, tls, starts_tls=config.ldap_starttls)
        self._threads = ThreadPoolExecutor(2 * self.requests_max, "ldap")

    async def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def log_in(self, login: Login) -> Account | None:
        """A bind with an empty password is anonymous, and succeeds on many servers (RFC 4513, 5.1.2)."""
        if login.password is not None and not is_text(login.password):
            return None
        return await self._in_thread(lambda connection: self._log_in(connection, login))

    async def decide(
        self,
        account: Account,
        question: AccessQuestion,
        *,
        address: str,  # noqa: ARG002
        client_id: str,
    ) -> bool:
        own = variables_of(account.user) | {"user_dn": account.dn}
        variables = question_fields(question, own, user=account.user, client_id=client_id)

        def decide(connection: LdapConnection) -> bool:
            connection.use(self._query_bind or (Bind(*account.bind) if account.bind else ANONYMOUS))
            return is_true(self._queries[question.kind], Context(connection, variables, self._group_base))

        return bool(await self._in_thread(decide))

    async def _in_thread[T](self, work: Callable[[LdapConnection], T]) -> T | None:
        """None: the server has refused the user's own password."""
        connection = LdapConnection(self._servers, self._config.auth_timeout_ms / 1000)

        def run() -> T | None:
            with closing(connection):
                try:
                    return work(connection)
                except BindRefused as refused:
                    if refused.setting:
                        raise Unavailable(f"it refuses the account of {refused.setting}: {refused}") from None
                    return None

        return await asyncio.get_running_loop().run_in_executor(self._threads, run)

    def _log_in(self, connection: LdapConnection, login: Login) -> Account | None:
        config, variables = self._config, variables_of(login.user)
        dn = fill_dn(config.ldap_user_dn_pattern, variables)
        own: Bind | None = None
        if login.password is None and self._query_bind is None:
            return None  # nothing could be asked about this user
        name = fill_dn(config.ldap_user_bind_pattern, variables) if config.ldap_user_bind_pattern else dn
        if config.ldap_lookup_attribute and self._lookup_bind is not None:
            connection.use(self._lookup_bind)
            if not (name := self._find_user_dn(connection, variables)):
                return None
            dn = name
        if login.password is not None:
            own = Bind(name, login.password)
        connection.bind(own or self._query_bind or ANONYMOUS)
        if config.ldap_lookup_attribute and self._lookup_bind is None:
            dn = self._find_user_dn(connection, variables) or dn
        connection.use(self._query_bind or own or ANONYMOUS)
        variables |= {"user_dn": dn} | ({"vhost": login.vhost} if login.vhost else {})
        context = Context(connection, variables, self._group_base)
        tags = tuple(tag for tag, query in self._tag_queries if is_true(query, context))
        is_kept = own is not None and self._query_bind is None and len(self.open_kinds) < len(self._queries)
        return Account(login.user, tags, dn, own[:2] if own is not None and is_kept else None)

    def _find_user_dn(self, connection: LdapConnection, variables: dict[str, str]) -> str:
        """The DN of the only entry that has the user's name; else empty."""
        config = self._config
        value = fill(config.ldap_user_dn_pattern, variables)
        found = connection.find(config.ldap_lookup_base, config.ldap_lookup_attribute, value)
        if found is None and self._lookup_bind is not None:
            raise Unavailable("it does not show ldap_lookup_base to ldap_lookup_bind")
        return found.dns[0] if found is not None and len(found.dns) == 1 else ""


def _read[T](config: Config, setting: str, read: Callable[[str], T]) -> T:
    try:
        return read(getattr(config, setting))
    except ValueError as error:
        raise ConfigError(f"{setting}: {error}") from None


def _read_optional_query(text: str) -> Query:
    """The settings need a query for virtual hosts or one for resources. The one that is left out restricts nothing."""
    return read_query(text) if text else always


def _bind_of(setting: str, name: str, password: str) -> Bind | None:
    """None: the user's own."""
    if name == _AS_USER:
        return None
    return ANONYMOUS if name == "anon" else Bind(name, password, setting)
