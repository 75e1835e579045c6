"""Bootstrap: opens a node's store, and founds the cluster or finds the node's place in it, before anybody is served."""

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

OPEN_AGAIN_S = 2.0
"""Between two attempts to open a store on a full disk."""


class Bootstrap:
    """The open store of a node, and what the node tells its peers about itself.

    Attributes:
        environment, store: open once `join` has returned True.
        known: what this node knows of the others.
        is_new: the cluster was founded by this start.
    """

    def __init__(self, config: Config, directory: DataDirectory, tls: TlsContexts, now_ms: int) -> None:
        self._config = config
        self._directory = directory
        self._tls = tls
        self._now_ms = now_ms
        self._path = config.data / "store"
        self._past = history_of(directory)
        self.known: Mapping[int, Peer] = {}
        self.is_new = False
        self._reached: Callable[[], int] = lambda: 0  # highest version that a group has come to

    async def join(self, http: list[socket.socket], https: list[socket.socket], stop: asyncio.Event) -> bool:
        """Learn from the other nodes what the store is worth, and answer probes meanwhile; False: told to stop."""
        waiting = BootstrapStatus(self._config)
        admin = AdminServer(build(waiting))
        await admin.start([each.dup() for each in http], [each.dup() for each in https], self._tls.for_http)
        try:
            if not await self._open_when_there_is_space(waiting.set_reason, stop):
                return False
            place = await Discoverer(
                self.identity(), self.endpoint, self.peers, waiting.set_reason, stop, past=self._past
            ).find()
        finally:
            await admin.close()
        if place is not None:
            self._take_place(place)
        return place is not None

    def attach(self, host: Host) -> Recovery:
        """From now on the running host knows the peers and the versions. Returns what watches the store's repair."""
        self.known = host.peers
        self._reached = lambda: host.upgrade.reached
        return Recovery(host, self.store, self._relations)

    def identity(self) -> PeerIdentity:
        """This process, as its peers get to know it."""
        return PeerIdentity(
            _formation(self._config),
            self._config.node_id,
            self.environment.boot,
            lambda: self.store.mark,
            self._standing,
            NEWEST,
            self._reached,
            self._tls.for_peers,
            secret=self._config.cluster_secret.encode(),
            former_secret=self._config.former_cluster_secret.encode(),
        )

    def _standing(self, node: int) -> DiscoveryReply:
        """What this node tells another one that asks."""
        known = self.known.get(node, Peer())
        store, founding = self.environment.uuid, self._relations.bootstrap_record
        if founding is None:
            store = offered_store(store, self._past.member_of)
        return DiscoveryReply(store, founding, known.mark, known.boot)

    @property
    def marks(self) -> dict[int, int]:
        """The high-water mark of each peer's store, as this node last saw it."""
        return {node: peer.mark for node, peer in self.known.items()}

    @property
    def endpoint(self) -> tuple[str, int]:
        """Where the other nodes call this one."""
        return self._config.cluster.host, self._config.cluster.port

    @property
    def peers(self) -> dict[int, ConfiguredPeer]:
        """The other nodes."""
        members = enumerate(self._config.members, start=1)
        return {
            node: ConfiguredPeer(member.name, (member.address.host, member.address.port))
            for node, member in members
            if node != self._config.node_id
        }

    async def _open_when_there_is_space(self, tell: Callable[[str], None], stop: asyncio.Event) -> bool:
        """Open the store. A member waits for disk space, because another process would fare no better."""
        while not stop.is_set():
            try:
                self._open()
            except DiskFull as error:
                if self._past.member_of is None:
                    raise
                tell(f"waits for disk space: {error}")
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(stop.wait(), OPEN_AGAIN_S)
            else:
                return True
        return False

    def _open(self) -> None:
        for place in quarantined(self._path):
            with contextlib.suppress(OSError):
                release_reserve(place)
        if self._past.is_trusted:
            logger.warning("%s is used as it is, because it has the file %r", self._path, TRUST)
            (self._path / FAULTS).unlink(missing_ok=True)
            self._open_store().environment.close_and_drop_journal()
        self.store = self._open_store()
        self.environment = self.store.environment
        self._relations = ClusterRecords(self.environment)
        self.known = {node: Peer(mark=mark) for node, mark in self._relations.marks().items()}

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

    def _take_place(self, place: DiscoveryResult) -> None:
        """Go on above what other nodes remember of this one, and create the groups that the store lacks."""
        config, environment = self._config, self.environment
        environment.begin_above(place.boot)
        is_founder = place.founding.is_founder(config.node_id, environment.uuid)
        if self._past.is_trusted:
            skip_sequence(environment, place.mark)
            (self._path / TRUST).unlink()
            sync_directory(self._path)
        if self._relations.bootstrap_record is None:
            # A former member's empty store may be a copy of the founder's, from before all that the node promised.
            is_founder = is_founder and self._past.member_of is None
            skip_sequence(environment, place.mark)
            self._relations.set_bootstrap_record(place.founding)
            self.is_new = is_founder
            if not is_founder:
                logger.warning(
                    "the store is empty, but the cluster is not new: the other nodes give their state to this one"
                )
        self._directory.keep_identity(place.founding.cluster)
        nodes = tuple(range(1, len(config.members) + 1))
        for group in range(config.shards + 1):
            configuration = first_configuration(group, nodes, config.replicas)
            self.store.form(group, configuration, recovering=not is_founder)


def _formation(config: Config) -> str:
    """What all nodes must agree on; nodes that do not refuse each other and show both texts."""
    names = ",".join(member.name for member in config.members)
    return f"{config.cluster_name} of {names}, {config.shards} shards, {config.replicas} replicas"
