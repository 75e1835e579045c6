"""Logins at a standby: by the accounts of its copy, with the checks and the throttle of a running node."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable

from cluster.replication.state_machine import ApplyContext
from node.auth.authenticator import Authenticator
from node.auth.backend_chain import BackendChain
from node.auth.oauth.tokens import make_token_verifier
from node.broker.metadata.accounts.passwords import SALT_SIZE_BYTES, hash_password
from node.broker.metadata.machine import MetadataMachine
from node.config.settings import Config
from node.management.interfaces import Caller
from node.runtime.login_gate import admit
from node.session.access.token_scopes import TryLater
from node.storage.errors import StoreError


class StandbyLogins:
    """`of_copy` returns the metadata of the copy. Without one, the accounts in the settings count."""

    def __init__(
        self,
        config: Config,
        of_copy: Callable[[], Awaitable[MetadataMachine | None]],
        chain: BackendChain | None,
    ) -> None:
        self._config = config
        self._metadata_of_copy = of_copy
        self._configured_metadata: asyncio.Future[MetadataMachine] | None = None
        self._metadata = MetadataMachine(0)  # replaced before each check
        self._authenticator = Authenticator(lambda: self._metadata, make_token_verifier(config), chain)

    async def log_in(self, user: str, password: str, address: str) -> Caller | str:
        """The user with its tags, or the reason for the refusal."""
        try:
            self._metadata = await self._metadata_of_copy() or await self._metadata_of_settings()
        except StoreError as error:
            return TryLater(f"the accounts of the copy cannot be read: {error}")
        config, answer = self._config, await self._authenticator.identify(user, password, address)
        identity = admit(config, answer, address, is_alone=len(config.members) == 1 and not config.seeds)
        if isinstance(identity, str):
            return identity
        if identity.grant is not None:
            return Caller(identity.user, identity.grant.tags)
        record = self._metadata.accounts.user(identity.user)
        return Caller(identity.user, record.tags + identity.tags if record is not None else ())

    def close(self) -> None:
        self._authenticator.close()

    async def _metadata_of_settings(self) -> MetadataMachine:
        if self._configured_metadata is None:
            self._configured_metadata = asyncio.ensure_future(
                asyncio.to_thread(_configured_accounts, self._config)
            )
        return await asyncio.shield(self._configured_metadata)


def _configured_accounts(config: Config) -> MetadataMachine:
    """They can only watch the first copy: there is nothing to promote."""
    metadata = MetadataMachine(0)
    passwords = {"guest": secrets.token_hex(), config.default_user: config.default_password}
    for user, password in (passwords | dict([config.standby_account])).items():
        salt = secrets.token_bytes(SALT_SIZE_BYTES)
        metadata.accounts.apply_add_user(
            ApplyContext(0, 0, 0), user, salt, hash_password(password, salt), "administrator"
        )
    return metadata
