"""Bootstrap: opens a node's store, then forms a new cluster or joins the existing one, before clients are served."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Mapping

from cluster.host import Host
from cluster.membership.bootstrap import DiscoveryReply, offered_store
from cluster.membership.peer import Peer
from cluster.membership.placement import first_configuration
from cluster.transport.hello import PeerIdentity
from node.broker.version import NEWEST
from node.config.settings import Config
from node.management.http.server import AdminServer, build
from node.net.tls.contexts import TlsContexts
from node.runtime.bootstrap_status import BootstrapStatus
from node.runtime.discovery import ConfiguredPeer, Discoverer, DiscoveryResult
from node.runtime.recovery import TRUST, Recovery, history_of
from node.storage.cluster_records import ClusterRecords
from node.storage.crash_marker import FAULTS
from node.storage.data_directory import DataDirectory
from node.storage.disk_space import release_reserve
from node.storage.environment import Environment
from node.storage.errors import DiskFull
from node.storage.flusher import skip_sequence
from node.storage.fsync import sync_directory
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantined

logger = logging.getLogger(__name__)

REOPEN_S = 2.0
"""Between two attempts to open a store on a full disk."""


class Bootstrap:
    """The open store of a node, and the identity that it presents to its peers.

    Attributes:
        environment, store: open once `join` has returned True.
        peer_states: the last known mark and boot of each peer.
        is_new: the cluster was formed by this start.
    """

    def __init__(self, config: Config, directory: DataDirectory, tls: TlsContexts, now_ms: int) -> None:
        self._config = config
        self._directory = directory
        self._tls = tls
        self._now_ms = now_ms
        self._path = config.data / "store"
        self._history = history_of(directory)
        self.peer_states: Mapping[int, Peer] = {}
        self.is_new = False
        self._reached: Callable[[], int] = lambda: 0  # highest version that a group has reached

    async def join(self, http: list[socket.socket], https: list[socket.socket], stop: asyncio.Event) -> bool:
        """Open the store and run discovery, while health checks are served. False: the node was stopped."""
        status = BootstrapStatus(self._config)
        admin = AdminServer(build(status))
        await admin.start([each.dup() for each in http], [each.dup() for each in https], self._tls.for_http)
        try:
            if not await self._open_when_there_is_space(status.set_reason, stop):
                return False
            result = await Discoverer(
                self.identity(), self.endpoint, self.peers, status.set_reason, stop, history=self._history
            ).find()
        finally:
            await admin.close()
        if result is not None:
            self._apply_discovery(result)
        return result is not None

    def attach(self, host: Host) -> Recovery:
        """Take peers and versions from the running host from now on. Returns the store's recovery task."""
        self.peer_states = host.peers
        self._reached = lambda: host.upgrade.reached
        return Recovery(host, self.store, self._records)

    def identity(self) -> PeerIdentity:
        return PeerIdentity(
            _formation(self._config),
            self._config.node_id,
            self.environment.boot,
            lambda: self.store.mark,
            self._discovery_reply,
            NEWEST,
            self._reached,
            self._tls.for_peers,
            secret=self._config.cluster_secret.encode(),
            former_secret=self._config.former_cluster_secret.encode(),
        )

    def _discovery_reply(self, node: int) -> DiscoveryReply:
        peer = self.peer_states.get(node, Peer())
        store, record = self.environment.uuid, self._records.bootstrap_record
        if record is None:
            store = offered_store(store, self._history.member_of)
        return DiscoveryReply(store, record, peer.mark, peer.boot)

    @property
    def marks(self) -> dict[int, int]:
        """The high-water mark of each peer's store, as this node last saw it."""
        return {node: peer.mark for node, peer in self.peer_states.items()}

    @property
    def endpoint(self) -> tuple[str, int]:
        return self._config.cluster.host, self._config.cluster.port

    @property
    def peers(self) -> dict[int, ConfiguredPeer]:
        members = enumerate(self._config.members, start=1)
        return {
            node: ConfiguredPeer(member.name, (member.address.host, member.address.port))
            for node, member in members
            if node != self._config.node_id
        }

    async def _open_when_there_is_space(self, set_reason: Callable[[str], None], stop: asyncio.Event) -> bool:
        """Open the store. A member waits for disk space, because another process would fare no better."""
        while not stop.is_set():
            try:
                self._open()
            except DiskFull as error:
                if self._history.member_of is None:
                    raise
                set_reason(f"waits for disk space: {error}")
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(stop.wait(), REOPEN_S)
            else:
                return True
        return False

    def _open(self) -> None:
        for directory in quarantined(self._path):
            with contextlib.suppress(OSError):
                release_reserve(directory)
        if self._history.is_trusted:
            logger.warning("%s is used as it is, because it has the file %r", self._path, TRUST)
            (self._path / FAULTS).unlink(missing_ok=True)
            self._open_store().environment.close_and_drop_journal()
        self.store = self._open_store()
        self.environment = self.store.environment
        self._records = ClusterRecords(self.environment)
        self.peer_states = {node: Peer(mark=mark) for node, mark in self._records.marks().items()}

    def _open_store(self) -> LmdbStore:
        config = self._config
        environment = Environment(
            self._path,
            cluster=config.cluster_name,
            node=config.name,
            map_bytes=config.store_size_bytes_max,
            now_ms=self._now_ms,
        )
        return LmdbStore(environment, config.cache_bytes_max)

    def _apply_discovery(self, result: DiscoveryResult) -> None:
        """Continue above the boot and mark that peers remember, and create the groups that the store lacks."""
        config, environment = self._config, self.environment
        environment.begin_above(result.boot)
        is_initial_member = result.record.is_founder(config.node_id, environment.uuid)
        if self._history.is_trusted:
            skip_sequence(environment, result.mark)
            (self._path / TRUST).unlink()
            sync_directory(self._path)
        if self._records.bootstrap_record is None:
            # A former member's empty store may be a copy of its initial store, from before all that it promised.
            is_initial_member = is_initial_member and self._history.member_of is None
            skip_sequence(environment, result.mark)
            self._records.set_bootstrap_record(result.record)
            self.is_new = is_initial_member
            if not is_initial_member:
                logger.warning(
                    "the store is empty, but the cluster is not new: this node resyncs from the others"
                )
        self._directory.keep_identity(result.record.cluster)
        nodes = tuple(range(1, len(config.members) + 1))
        for group in range(config.shards + 1):
            configuration = first_configuration(group, nodes, config.replicas)
            self.store.form(group, configuration, recovering=not is_initial_member)


def _formation(config: Config) -> str:
    """What all nodes must agree on; nodes that differ reject each other and log both texts."""
    names = ",".join(member.name for member in config.members)
    return f"{config.cluster_name} of {names}, {config.shards} shards, {config.replicas} replicas"
