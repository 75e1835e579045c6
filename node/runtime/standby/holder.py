"""The node of a standby that holds the copy, as each node sees it. The others ask it through the cluster port.

So every node answers logins, the state and a promotion alike. Questions and answers are JSON.
"""

import asyncio
import json
import secrets
from collections.abc import Awaitable, Callable
from dataclasses import asdict, fields, replace
from typing import NoReturn, Protocol

from cluster.replication.state_machine import ApplyContext
from cluster.transport.join import JoinReply
from cluster.transport.seeds import Seed, Seeds
from node.auth.authenticator import Authenticator
from node.auth.backend_chain import BackendChain
from node.auth.client_address import ForwardedAddress, RelayedAddress
from node.auth.oauth.setup import make_token_verifier
from node.auth.remote.backend import Login
from node.broker.metadata.accounts.passwords import SALT_SIZE_BYTES, hash_password
from node.broker.metadata.machine import MetadataMachine
from node.config.settings import Config
from node.management.interfaces import Caller
from node.runtime.login_gate import admit, identify_for_http
from node.runtime.standby.following import CopyState, Following
from node.runtime.standby.primary_client import Json, PrimaryClient
from node.runtime.standby.promotion import Promotion, PromotionRefused
from node.session.access.token_scopes import TryLater
from node.storage.errors import StoreError
from node.storage.site_record import SiteRecord

POLL_S = 1.0
PROMOTING_POLL_S = 0.2
ANSWER_S_MAX = {"state": 5.0, "scrub": 5.0, "login": 20.0, "promotion": 86_400.0}
"""By question. The last round of a promotion may be a whole copy."""


class StandbyLogins:
    """Logins at a standby: by the accounts of its copy, with the checks and the throttle of a running node.

    `of_copy` returns the metadata of the copy. Without one, the accounts in the settings count.
    """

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
        config = self._config
        answer = await identify_for_http(config, self._authenticator, Login(user, password, address))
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


class CopyHolder(Protocol):
    @property
    def state(self) -> CopyState:
        """As this node last knew it."""

    async def open(self) -> None:
        """Raises StoreError."""

    async def run(self) -> str:
        """Returns the id of the cluster that this node is to found."""

    async def ask(self, question: Json) -> Json | None:
        """`about` is a key of `ANSWER_S_MAX`. None: the node with the copy does not answer."""

    async def close(self) -> None: ...


class LocalCopyHolder:
    def __init__(
        self,
        config: Config,
        primary: PrimaryClient,
        record: SiteRecord,
        chain: BackendChain | None,
        silent_peers: Callable[[], list[str]],
    ) -> None:
        self._following = Following(config, primary)
        self._promotion = Promotion(config, self._following, primary, record, silent_peers)
        self._logins = StandbyLogins(config, self._following.metadata, chain)
        self._promotion_tasks: set[asyncio.Task[Json]] = set()

    @property
    def state(self) -> CopyState:
        state = self._following.state
        return replace(state, state="promoting") if self._promotion.is_running else state

    async def open(self) -> None:
        if not self._promotion.has_restored_store:
            await self._following.open()

    async def run(self) -> str:
        if not self._promotion.record.founding:
            self._following.start()
        await self._promotion.resume()
        await self._promotion.is_done.wait()
        return self._promotion.record.founding

    async def ask(self, question: Json) -> Json | None:
        match question:
            case {"about": "state"}:
                return asdict(self.state)
            case {"about": "scrub"}:
                if self._following.scrubber is not None:
                    self._following.scrubber.begin()
                return {}
            case {"about": "login", "user": user, "password": password, "address": address}:
                kind = RelayedAddress if question.get("is_relayed") else ForwardedAddress
                origin = kind(address, question.get("hops", ()))
                caller = await self._logins.log_in(user, password, origin)
                if isinstance(caller, str):
                    return {"refusal": caller, "is_undecided": isinstance(caller, TryLater)}
                return {"name": caller.name, "tags": caller.tags}
            case {"about": "promotion", "user": user, "force": force}:
                # It goes on if its caller leaves: the primary may be retired by then.
                command = asyncio.create_task(self._promote(user, may_force=force))
                self._promotion_tasks.add(command)
                command.add_done_callback(self._promotion_tasks.discard)
                await asyncio.wait([command])
                return None if command.cancelled() else command.result()
        return None

    async def close(self) -> None:
        if commands := list(self._promotion_tasks):
            if not self._promotion.is_done.is_set():
                for command in commands:
                    command.cancel()
            await asyncio.wait(commands)
        self._logins.close()
        await self._following.close()

    async def _promote(self, user: str, *, may_force: bool) -> Json:
        try:
            return await self._promotion.promote(f"user {user!r}", may_force=may_force)
        except PromotionRefused as refusal:
            return {"error": refusal.error, "reason": str(refusal), "instant_ms": self.state.instant_ms}


class RemoteCopyHolder:
    """It is the first of `peers`. A node that has only seeds asks those, and any seed with peers passes that on.

    Args:
        on_cluster: is called if that node has a cluster now.
    """

    def __init__(
        self, config: Config, primary: PrimaryClient, seeds: Seeds, on_cluster: Callable[[], None]
    ) -> None:
        self._seeds = seeds
        self._on_cluster_found = on_cluster
        self._addresses = [config.peers[0].address] if config.peers else list(config.seeds)
        self._found_seed: Seed | None = None
        self._was_promoting = False
        self.state = CopyState(primary.name, config.peers[0].name if config.peers else "", primary.url)

    async def open(self) -> None:
        """It has no copy."""

    async def run(self) -> NoReturn:
        while True:
            await self._find()
            await asyncio.sleep(PROMOTING_POLL_S if self._was_promoting else POLL_S)

    async def ask(self, question: Json) -> Json | None:
        if self._found_seed is None:
            await self._find()
        if (seed := self._found_seed) is None or question["about"] not in ANSWER_S_MAX:
            return None
        reply = await self._seeds.ask(seed, json.dumps(question).encode(), ANSWER_S_MAX[question["about"]])
        answer = self._answer_in(reply)
        if answer is not None and question["about"] == "state":
            self._adopt_state(answer)
        return answer

    async def close(self) -> None:
        """It holds nothing."""

    async def _find(self) -> None:
        replies = await self._seeds.inquire(self._addresses, b'{"about": "state"}')
        for seed, reply in replies.items():
            if (answer := self._answer_in(reply)) is not None:
                self._found_seed = seed
                self._adopt_state(answer)
                return
        reason = next((reply for reply in replies.values() if isinstance(reply, str)), "is no standby now")
        who = f"node {self.state.node}, which has the copy," if self.state.node else "the node with the copy"
        self._found_seed, self.state = None, replace(self.state, state="unknown", error=f"{who} {reason}")

    def _answer_in(self, reply: JoinReply | str) -> Json | None:
        if isinstance(reply, str):
            return None
        if reply.cluster:
            self._on_cluster_found()
        answer: Json | None = json.loads(reply.answer) if reply.answer else None
        return answer

    def _adopt_state(self, state: Json) -> None:
        """Another release may have other fields."""
        self.state = CopyState(
            **{each.name: state[each.name] for each in fields(CopyState) if each.name in state}
        )
        self._was_promoting = self.state.state == "promoting"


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
