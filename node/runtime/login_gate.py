"""Refuses the logins that a node's settings or its place in its cluster forbid, whatever the credentials are."""

import asyncio
from collections.abc import Callable

from cluster.cluster_time import TICK_MS
from cluster.multiraft.host import Host
from cluster.types import METADATA_GROUP
from node.auth.authenticator import Authenticator
from node.auth.client_address import RelayedAddress, is_loopback, is_private
from node.auth.http_login import PASSWORDS_OFF_TEXT, PROXY_PSEUDO_ADDRESS
from node.auth.local_login import LocalLogin
from node.auth.remote.backend import Login
from node.config.settings import Config
from node.runtime.discovery import pause
from node.session.access.token_scopes import Identity, TryLater, is_token
from node.session.interfaces import NOT_LOOPBACK, NOT_PRIVATE, CheckLogin

CATCHING_UP = TryLater("this node does not know the users of its cluster yet")
STORED_USERS_OFF_TEXT = "only clients with a token may log in: stored_user_login is false"


class LoginGate:
    """Stands before an `Authenticator`.

    An empty metadata replica has the user guest, and passes through every password that a user ever had. So nobody
    logs in until it has caught up.
    """

    def __init__(
        self, config: Config, host: Host, authenticator: Authenticator, local: LocalLogin | None = None
    ) -> None:
        self._local = local
        self._config = config
        self._host = host
        self._authenticator = authenticator

    @property
    def has_synced_users(self) -> bool:
        return not self._host.groups[METADATA_GROUP].raft.recovering

    async def wait_for_users(self, stop: asyncio.Event) -> bool:
        """False: the node was stopped first."""
        while not self.has_synced_users and not stop.is_set():
            await pause(stop, TICK_MS / 1000)
        return self.has_synced_users

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """For HTTP."""
        if not self.has_synced_users:
            return CATCHING_UP
        if identity := self._identify_by_secret(user, password, address):
            return identity
        answer = await identify_for_http(self._config, self._authenticator, Login(user, password, address))
        return self._admit(answer, address)

    def answer(
        self,
        request: CheckLogin,
        result: Callable[[int, Identity | str], None],
        is_connected: Callable[[int], bool] = lambda _conn: True,
    ) -> None:
        """For the client protocols, whose ports open only after `wait_for_users`."""
        address = request.address  # the callback must not keep the password
        if identity := self._identify_by_secret(request.user, request.password, address):
            result(request.conn, identity)  # the HTTP API declares and publishes as a client
            return
        self._authenticator.answer(
            request, lambda conn, answer: result(conn, self._admit(answer, address)), is_connected
        )

    def admits_guest(self, address: str) -> bool:
        steps = self._config.auth_backends
        is_checked = not steps or any(step.authn == "internal" for step in steps)
        return is_checked and isinstance(self._admit(Identity("guest"), address), Identity)

    def _identify_by_secret(self, user: str, password: str, address: str) -> Identity | None:
        """No rule for passwords or addresses applies: who can read the secret can read the store."""
        operator = self._local.identify(password, address) if self._local else None
        if operator is None or user == operator.user or not self._config.stored_user_login:
            return operator
        return Identity(user) if self._authenticator.is_stored_administrator(user) else operator

    def _admit(self, answer: Identity | str, address: str) -> Identity | str:
        return admit(self._config, answer, address, is_alone=self._host.roster.is_one_node)


async def identify_for_http(config: Config, authenticator: Authenticator, login: Login) -> Identity | str:
    """A password that is switched off is not checked, so the answer never shows whether it was right."""
    password = login.password or ""
    must_be_token = not (config.http_password_login or login.user in config.http_password_users)
    if must_be_token and not is_token(password):
        return PASSWORDS_OFF_TEXT
    return await authenticator.identify(login.user, password, login.address, must_be_token=must_be_token)


def admit(config: Config, answer: Identity | str, address: str, *, is_alone: bool) -> Identity | str:
    """Every login of every protocol ends here."""
    if isinstance(answer, str):
        return answer
    if answer.grant is None and not config.stored_user_login:
        return STORED_USERS_OFF_TEXT
    is_closed = answer.user == "guest" and not is_alone and config.opens_guest_while_alone
    must_be_local = answer.user in config.loopback_users or is_closed
    is_local = config.trust_loopback and is_loopback(address)
    if must_be_local and not is_local:
        return NOT_LOOPBACK
    if answer.user in config.private_network_users and not _is_from_private_network(config, address):
        return NOT_PRIVATE
    return answer


def _is_from_private_network(config: Config, address: str) -> bool:
    if isinstance(address, RelayedAddress):
        return False
    if is_loopback(address):
        return config.trust_loopback
    return address == PROXY_PSEUDO_ADDRESS or is_private(address)
