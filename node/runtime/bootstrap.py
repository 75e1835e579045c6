"""Bootstrap: opens a node's store, then forms a new cluster or joins the existing one, before clients are served."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from cluster.backup.restore import FOUNDER_NODE_ID
from cluster.membership.bootstrap import NO_STORE, DiscoveryReply, advertised_store_id
from cluster.membership.peer import Peer
from cluster.membership.placement import first_configurations
from cluster.multiraft.host import Host
from cluster.replication.checkpoint import StagedCheckpoint
from cluster.replication.rollback import TRUSTED_BOOT_GAP
from cluster.roster import Formation, Profile, State
from cluster.transport.discovery import Discovery
from cluster.transport.hello import LocalIdentity
from cluster.transport.join import JoinReply
from cluster.transport.seeds import Answers, Seeds
from cluster.types import METADATA_GROUP
from node.auth.oauth.setup import make_sign_on
from node.broker.version import NEWEST
from node.config.addresses import Address
from node.config.settings import Config
from node.fatal_errors import describe
from node.management.http.server import AdminServer, build
from node.net.tls.contexts import TlsContexts
from node.runtime.address_book import advertised_address
from node.runtime.bootstrap_status import BootstrapStatus
from node.runtime.core_factory import load_checkpoints
from node.runtime.damage.opening import CHECK_FILE, StoreOpener
from node.runtime.default_user import FIRST_START_FILE
from node.runtime.discovery import (
    Discoverer,
    DiscoveryResult,
    describe_answers,
    own_profile,
    pause,
    stale_store_error,
)
from node.runtime.local_roster import LocalRoster
from node.runtime.removal import set_store_aside, wait_until_may_rejoin
from node.runtime.restored_start import RestoredStart
from node.runtime.resync import TRUST_FILE, ResyncTask, directory_history_of, rebuild_store
from node.runtime.standby.blank_node import Promoted, Standby
from node.storage import fsync, rebuild, standby_copy
from node.storage.cluster_records import ClusterRecords
from node.storage.crash_marker import CRASH_FILE
from node.storage.data_directory import DataDirectory, StartupError, refuse_unused_copy
from node.storage.disk_space import release_reserve
from node.storage.environment import Environment
from node.storage.errors import DiskFull, StoreError
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantined
from node.storage.site_record import end_promotion

logger = logging.getLogger(__name__)

DISK_FULL_RETRY_S = 2.0
"""Between two attempts to open a store on a full disk."""
MARK_GAP = 1 << 36
"""A new store begins so far above the marks that peers remember: one that is down may have seen later records."""
TRUSTED_MARK_GAP = MARK_GAP << 8
"""A trusted store skips the marks of the stores that have stood in for it. No peer may be up to name them."""


class Bootstrap:
    """The open store of a node, its place in the cluster, and the identity that it presents to its peers.

    Attributes:
        environment, store: open once `join` has returned True.
        local: the node's id and roster.
        peer_states: the last known mark of each peer.
        is_new: the cluster was formed by this start.
    """

    def __init__(self, config: Config, directory: DataDirectory, tls: TlsContexts) -> None:
        self._config = config
        self._directory = directory
        self._tls = tls
        self._store_directory = config.data / "store"
        self._opener = StoreOpener(
            self._store_directory,
            self._open_environment,
            cache_bytes_max=config.cache_bytes_max,
            free_bytes_min=config.disk_free_bytes_min,
        )
        self._restored_start = RestoredStart(config, directory)
        self._restored_start.resume()
        self._directory_history = directory_history_of(directory)
        self.local = LocalRoster(config, directory)
        if self._directory_history.member_of:
            self.local.recall(self._directory_history.member_of, 0)
        if self._directory_history.member_of is None:
            refuse_unused_copy(config)
        self._is_store_open = False
        self._standby: Standby | None = None
        self.peer_states: Mapping[int, Peer] = {}
        self.is_new = False
        self.loaded: dict[int, StagedCheckpoint] = {}
        self._address: Address | None = None
        self._reached_version: Callable[[], int] = lambda: 0  # highest version that a group has reached
        self._newest_boot: Callable[[int], int] = lambda _: 0

    @property
    def is_standby(self) -> bool:
        """Whether the node forms no cluster: it has the setting, and has never been a member."""
        return bool(self._config.standby_of) and self._directory_history.member_of is None

    def needs_peer_to_start(self) -> bool:
        """Whether it has been a member, and cannot run without the help of one."""
        if not self._is_store_open or self._directory_history.member_of is None:
            return False
        return self._cluster_records.bootstrap_record is None or self.local.is_removed

    async def join(
        self,
        status: BootstrapStatus,
        http: list[socket.socket],
        https: list[socket.socket],
        stop: asyncio.Event,
        standby: Standby | None = None,
    ) -> bool:
        """Open the store, find the cluster and load the groups, while health checks are served. False: it was stopped.

        With `standby`, the node is one until it is promoted, or finds a living cluster.

        Raises:
            DamagedStore: another node remembers more of this store than it holds.
            StartupError, StoreError, TransportError
        """
        self._standby, api = standby, standby.api.answer if standby is not None else None
        config = self._config
        admin = AdminServer(
            build(
                status, trusts_loopback=config.trust_loopback, standby_api=api, sign_on=make_sign_on(config)
            )
        )
        await admin.start(
            [each.dup() for each in http], [each.dup() for each in https], self._tls.wrap_for_http
        )
        try:
            while (result := await self._find_cluster(status.set_reason, stop)) and self.local.is_removed:
                seeds, has_data = Seeds(self.identity()), self._has_metadata
                if not await wait_until_may_rejoin(
                    self.local, seeds, status.set_reason, stop, has_data=has_data
                ):
                    return False
                self._give_up_membership()
            if result is not None:
                status.set_loading()
                self.loaded = await load_checkpoints(self.local.node, self.store)
        finally:
            await admin.close()
        if result is not None:
            await self._apply_discovery(result)
            self._end_standby()
        return result is not None

    def attach(self, host: Host) -> ResyncTask:
        """Take peers and versions from the running host from now on. Returns the task that completes a resync."""
        self.peer_states = host.peers
        self._reached_version = lambda: host.upgrade.reached
        self._newest_boot = host.newest_boot
        host.store_repair.has_room = partial(
            self.environment.space.has_room_for_copy, self._config.disk_free_bytes_min
        )
        return ResyncTask(host.replicas, host.peers, host.repair, self.store, self._cluster_records)

    def request_check(self, error: StoreError) -> bool:
        """See `StoreOpener.request_check`."""
        return self._opener.request_check(error, self.local.roster)

    def identity(self) -> LocalIdentity:
        config, local = self._config, self.local
        return LocalIdentity(
            _formation_text(config.cluster_name, local.roster.formation),
            local.node,
            self.environment.boot,
            lambda: self.store.mark,
            self._discovery_reply,
            NEWEST,
            self._reached_version,
            self._tls.peer_certificate,
            secret=config.cluster_secret.encode(),
            cluster_name=config.cluster_name,
            address=str(self._address or ""),
            roster=lambda: local.roster,
            on_roster=local.adopt,
            holds_upgrade=config.hold_upgrade,
        )

    @property
    def profile(self) -> Profile:
        assert self._address is not None
        return own_profile(self._config, self._address, self.environment.uuid)

    async def _find_cluster(
        self, set_reason: Callable[[str], None], stop: asyncio.Event
    ) -> DiscoveryResult | None:
        if not await self._open_when_there_is_space(set_reason, stop):
            return None
        if (record := self._cluster_records.bootstrap_record) is not None:
            return DiscoveryResult(record, await self._query_members())
        result = await self._discover(set_reason, stop)
        if isinstance(result, Promoted):
            return self._bootstrap_from_backup(result.cluster)
        if result is not None and self._restored_start.is_pending:
            if result.record.is_founder(FOUNDER_NODE_ID, self.environment.uuid):
                return self._bootstrap_from_backup(result.record.cluster)
            self._restored_start.discard()
        if result is None or result.is_complete:
            return result
        return replace(result, replies=result.replies + await self._query_members())

    async def _discover(
        self, set_reason: Callable[[str], None], stop: asyncio.Event
    ) -> DiscoveryResult | Promoted | None:
        standby = self._standby if self.is_standby else None
        identity = replace(self.identity(), answer=standby.answer_peer if standby is not None else None)
        discoverer = Discoverer(
            self._config,
            identity,
            self.local,
            store=self.environment.uuid,
            set_reason=set_reason,
            history=self._directory_history,
            is_restored=self._restored_start.is_pending,
        )
        if standby is not None:
            return await standby.run(discoverer, Seeds(identity), stop)
        return await discoverer.find(stop)

    def _end_standby(self) -> None:
        """A member has no use for a copy, nor for the record of a promotion."""
        self._standby = None
        try:
            end_promotion(self._config.data)
            standby_copy.delete(self._config.data)
        except OSError as error:
            logger.warning("what this node had as a standby stays until its next start: %s", describe(error))

    def _bootstrap_from_backup(self, cluster: str) -> DiscoveryResult:
        """The node bootstraps alone, with the restored store, and the others join."""
        self.environment.close()
        record = self._restored_start.found(cluster)
        self._directory_history = directory_history_of(self._directory)
        self.local = LocalRoster(self._config, self._directory)
        self._adopt_store(self._open())
        return DiscoveryResult(record, [], is_complete=True)

    async def _query_members(self) -> list[DiscoveryReply]:
        """Ask the members what they remember of this node. Raises DamagedStore if it is more than the store holds."""
        local = self.local
        replies = {} if local.is_removed else await self._query(local.peers)
        if not replies and not local.is_removed and await self._learn_from_seeds():
            replies = await self._query(local.peers)
        is_checked = (
            self._cluster_records.bootstrap_record is not None and not self._directory_history.is_trusted
        )
        for node, reply in replies.items():
            if is_checked and not local.is_removed and reply.mark > self.store.mark:
                raise stale_store_error(local.name_of(node))
        return list(replies.values())

    async def _learn_from_seeds(self) -> bool:
        """The members in the stored roster may all have moved or left. Returns whether a seed knows more."""
        answers = await Seeds(self.identity()).inquire(self.local.addresses.seeds(self.local.roster))
        if self.local.learn(answers):
            return True
        foreign: Answers = {
            seed: reply for seed, reply in answers.items() if isinstance(reply, JoinReply) and reply.cluster
        }
        if foreign:
            logger.warning(
                "%s: this node stays in its own, and can join another only with an empty data directory",
                describe_answers(foreign),
            )
        return False

    async def _query(self, peers: Mapping[int, Address]) -> dict[int, DiscoveryReply]:
        replies = await Discovery(self.identity(), peers).query()
        return {node: reply for node, reply in replies.items() if isinstance(reply, DiscoveryReply)}

    @property
    def _has_metadata(self) -> bool:
        groups = self.environment.groups()
        return METADATA_GROUP in groups and not self.store.view(METADATA_GROUP).initial_state()[0].recovering

    def _give_up_membership(self) -> None:
        """Give up the store and the id of a removed member."""
        self.environment.close()
        set_store_aside(
            self._store_directory, self.local, is_empty=self._cluster_records.bootstrap_record is None
        )
        self._directory_history = replace(
            directory_history_of(self._directory), member_of=self.local.cluster, is_trusted=False
        )
        self.local.give_up_id()

    def _discovery_reply(self, node: int) -> DiscoveryReply:
        peer = self.peer_states.get(node, Peer())
        store, record = self.environment.uuid, self._cluster_records.bootstrap_record
        if record is None:
            # No peer that lacks the setting may form an empty cluster with a standby.
            store = (
                NO_STORE if self.is_standby else advertised_store_id(store, self._directory_history.member_of)
            )
        return DiscoveryReply(store, record, peer.mark, self._newest_boot(node))

    @property
    def marks(self) -> dict[int, int]:
        """The high-water mark of each peer's store, as this node last saw it."""
        return {node: peer.mark for node, peer in self.peer_states.items()}

    async def _open_when_there_is_space(self, set_reason: Callable[[str], None], stop: asyncio.Event) -> bool:
        """Open the store. A member waits for disk space, because another process would fare no better."""
        loop = asyncio.get_running_loop()

        def report(reason: str) -> None:
            loop.call_soon_threadsafe(set_reason, reason)

        while not stop.is_set():
            try:
                with ThreadPoolExecutor(1) as pool:  # it replays the journal, which can take seconds
                    self._adopt_store(await asyncio.wrap_future(pool.submit(self._open, report, stop.is_set)))
            except rebuild.RebuildCancelled:
                return False
            except DiskFull as error:
                if self._directory_history.member_of is None:
                    raise
                set_reason(f"waits for disk space: {error}")
                await pause(stop, DISK_FULL_RETRY_S)
            else:
                return True
        return False

    def _open(
        self,
        set_reason: Callable[[str], object] = lambda _: None,
        must_stop: Callable[[], bool] = lambda: False,
    ) -> LmdbStore:
        for directory in quarantined(self._store_directory):
            with contextlib.suppress(OSError):
                release_reserve(directory)
        rebuild_store(
            self._store_directory,
            self._open_environment,
            self.local.roster,
            set_reason,
            must_stop,
            free_bytes_min=self._config.disk_free_bytes_min,
        )
        if self._directory_history.is_trusted:
            logger.warning(
                "%s is used as it is, because it has the file %r", self._store_directory, TRUST_FILE
            )
            for name in (CRASH_FILE, CHECK_FILE):
                (self._store_directory / name).unlink(missing_ok=True)
            trusted = self._opener.open(self.local.roster, set_reason, must_stop).environment
            trusted.close_and_drop_journal(trusted.mark + TRUSTED_MARK_GAP)
        return self._opener.open(self.local.roster, set_reason, must_stop)

    def _adopt_store(self, store: LmdbStore) -> None:
        self.store, self.environment = store, store.environment
        self._cluster_records, self._is_store_open = ClusterRecords(self.environment), True
        self.peer_states = {node: Peer(mark=mark) for node, mark in self._cluster_records.marks().items()}
        if (record := self._cluster_records.bootstrap_record) is not None:
            self.local.recall(record.cluster, self._cluster_records.node)
            self.local.has_id = True
            if not self.local.node:
                raise StartupError(
                    f"{self._store_directory} has data of a member: start it with its former name and peers"
                )

    def _open_environment(self, path: Path) -> Environment:
        config = self._config
        return Environment(
            path,
            cluster=config.cluster_name,
            node=self._directory.identity.store_name,
            map_bytes=config.store_size_bytes_max,
            is_unclaimed=self._directory_history.member_of is None,
            checks_structure=not self._directory_history.is_trusted,
        )

    async def _apply_discovery(self, result: DiscoveryResult) -> None:
        """Continue above the boot and mark that peers remember, and create the groups that the store lacks."""
        environment, local = self.environment, self.local
        local.enter(result.record.cluster, local.node, local.roster)
        local.check()
        self._address = result.address or await advertised_address(self._config, local.hosts)
        environment.raise_boot_epoch(max((reply.boot for reply in result.replies), default=0))
        mark = max((reply.mark for reply in result.replies), default=0) + MARK_GAP
        is_initial_member = result.record.is_founder(local.node, environment.uuid)
        if self._directory_history.is_trusted:
            self.store.skip_to(mark)
            environment.raise_boot_epoch(environment.boot + TRUSTED_BOOT_GAP)
            fsync.remove(self._store_directory / TRUST_FILE)
        local.save()  # first, so that a store never belongs to a cluster of which the directory knows nothing
        if self._cluster_records.bootstrap_record is None:
            # A former member's empty store may be a copy of its initial store, from before all that it promised.
            is_initial_member = is_initial_member and self._directory_history.member_of is None
            if is_initial_member:
                with contextlib.suppress(OSError):  # the next write reports the disk
                    fsync.write(self._store_directory / FIRST_START_FILE, b"")
            else:
                self.store.skip_to(mark)
            self._cluster_records.set_bootstrap_record(result.record, local.node)
            self.is_new = is_initial_member
            if local.node in local.roster.ids(State.JOINING):
                logger.info("node %s joins the cluster with the id %d", self._config.name, local.node)
            elif not is_initial_member:
                logger.warning(
                    "the store is empty, but the cluster is not new: this node resyncs from the others"
                )
        elif not self._cluster_records.node:
            with contextlib.suppress(DiskFull):  # the directory has the id too
                self._cluster_records.set_bootstrap_record(result.record, local.node)
        self._directory.write_identity(result.record.cluster, local.roster.formation)
        for group, configuration in enumerate(first_configurations(local.roster.formation)):
            self.store.form(group, configuration, recovering=not is_initial_member)


def _formation_text(cluster_name: str, formation: Formation) -> str:
    """What all nodes must agree on; nodes that differ reject each other and log both texts. Releases compare it."""
    names = ",".join(formation.founders)
    return f"{cluster_name} of {names}, {formation.shards} shards, {formation.replicas} replicas"
