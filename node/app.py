"""The composition root: builds the shells, hands them the core, and runs until told to stop.

The only module that knows every part. Start claims the data directory and the ports before anything else, so
that a node that cannot serve says so in one line and has changed nothing.
"""

import asyncio
import contextlib
import gc
import logging
import signal
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import uvloop

from cluster.driver import Driver, ProcessClock
from cluster.ports import GroupWrite
from cluster.replication.envelope import Envelope, Health
from cluster.replication.version import NewerVersion
from cluster.transport.hello import TransportError
from cluster.transport.link import LinkEvents
from cluster.transport.network import Network
from node import __version__
from node.auth.authenticator import Authenticator
from node.auth.oauth.keys import KeysError
from node.auth.oauth.tokens import TokenVerifier, make_tokens
from node.config.settings import Config, ConfigError
from node.core import TICK_MS
from node.management.administration import Administration
from node.management.alarms import LocalAlarm
from node.management.api.request import ManagedNode, OpenPort
from node.management.http.server import AdminServer, build, build_metrics
from node.management.stats.cluster import ClusterStats, answer_peer
from node.management.stats.local import LocalStats
from node.management.stats.process import ProcessStats
from node.management.stats.recorder import record
from node.management.status import CoreStatus
from node.net.listener import Listener
from node.net.sockets import listen
from node.net.tls.certificates import CertificateError
from node.net.tls.contexts import TlsContexts
from node.protocols.amqp091.wire import codec
from node.runtime.bootstrap import Bootstrap
from node.runtime.core_factory import amqp_sessions, make_core
from node.runtime.default_user import DefaultUser
from node.runtime.disk_alarm import disk_alarm, reclaim_disk_space
from node.runtime.load_definitions import DefinitionsFile, begin_load, read_definitions
from node.runtime.monitor import ClusterMonitor
from node.runtime.rabbitmq_compat.image import announce_start, publish_addresses
from node.runtime.recovery import resync
from node.session.ports import CheckLogin, Output
from node.session.token_scopes import Identity
from node.storage.data_directory import DataDirectory, StartupError, claim
from node.storage.errors import DamagedStore, StoreError
from node.storage.writer import Writer
from node.system import logs
from node.system.file_descriptors import clients_max, raise_limit
from node.system.log_buffer import LogBuffer, install_log_buffer
from node.system.memory import HeapTrimmer, MemoryAlarm, set_mmap_threshold, trim, tune_gc, usable_bytes

logger = logging.getLogger(__name__)

LEADERSHIP_TRANSFER_S = 3.0
"""A node that stops waits at most this long until others lead its groups and its clients have said goodbye."""
WATCH_S = 1.0
"""Between two rounds of a node's housekeeping."""
POLL_S = 0.25
"""Between two measurements of disk and memory: at 200 MB/s, a fifth of the usual minimum is written in between."""


@dataclass(slots=True, frozen=True)
class Resources:
    """What a node holds before it starts."""

    directory: DataDirectory
    amqp: list[socket.socket]
    http: list[socket.socket]
    amqps: list[socket.socket]
    https: list[socket.socket]
    metrics: list[socket.socket]
    tls: TlsContexts
    tokens: TokenVerifier | None
    definitions: DefinitionsFile | None
    levels: logs.Levels
    lines: LogBuffer


def run(config: Config) -> int:
    """Run a node until SIGTERM or SIGINT; returns the exit code.

    Raises:
        StartupError: the node cannot start.
        ConfigError: it is the wrong program for these data, so that another start would not help.
    """
    levels, lines = logs.configure(config.log_level, config.log_format, config.name), install_log_buffer()
    for note in config.notes:
        logger.warning("%s", note)
    set_mmap_threshold()
    raise_limit()
    definitions = read_definitions(config.definitions) if config.definitions is not None else None
    gc.disable()  # until `tune_gc`: restoring the saved state makes many objects and no garbage
    try:
        guard, tokens = TlsContexts(config), make_tokens(config)
    except (CertificateError, KeysError) as error:
        raise ConfigError(str(error)) from error
    amqp = listen(config.amqp, "amqp")
    http = listen(config.http, "http")
    amqps = listen(config.amqps, "amqps") if config.amqps else []
    https = listen(config.https, "https") if config.https else []
    metrics = listen(config.metrics, "metrics") if config.metrics else []
    if len(config.members) > 1:
        for tried in listen(config.cluster, "cluster"):
            tried.close()  # gRPC opens it itself, and is worse at saying why it cannot
    claimed = Resources(
        claim(config), amqp, http, amqps, https, metrics, guard, tokens, definitions, levels, lines
    )
    publish_addresses(config)
    config = _with_members(config, claimed.directory.identity.nodes)
    try:
        return uvloop.run(Node(config, claimed).main())
    except DamagedStore as damage:
        resync(config, damage)
    except (StoreError, TransportError) as error:
        raise StartupError(str(error)) from error
    except NewerVersion as error:
        raise ConfigError(str(error)) from error
    finally:
        claimed.directory.close()


def _raise_again(task: asyncio.Task[None]) -> None:
    """Raise an unforeseen error of a task where the event loop writes it to the log."""
    if not task.cancelled():
        task.result()


def _open_ports(config: Config) -> list[OpenPort]:
    """Where the node listens, as the API tells it."""
    addresses = {
        "amqp": config.amqp,
        "clustering": config.cluster,
        "http": config.http,
        "amqp/ssl": config.amqps,
        "https": config.https,
    }
    return [OpenPort(protocol, *address) for protocol, address in addresses.items() if address is not None]


def _with_members(config: Config, names: list[str]) -> Config:
    """Leave out nodes that the configuration names, but that the cluster does not have."""
    others = [member.name for member in config.members if member.name not in names]
    if others:
        logger.error(
            "the configuration names %s, but this cluster was founded with %s, and members cannot be added yet: "
            "this node goes on with the members that there are",
            ", ".join(others),
            ", ".join(names),
        )
    return config.with_members(names)


class Node:
    """One running node."""

    def __init__(self, config: Config, claimed: Resources) -> None:
        self._config = config
        self._claimed = claimed
        self._clock = ProcessClock()
        self._failure: Exception | None = None
        self._stop = asyncio.Event()
        self._disk_text: str | None = None
        self._memory_text: str | None = None
        self._memory_alarm = MemoryAlarm(config.memory_bytes_max or usable_bytes())
        self._polling: asyncio.TimerHandle | None = None
        self._watching: asyncio.TimerHandle | None = None
        self._founding: asyncio.Task[None] | None = None
        self._comparing: asyncio.Task[None] | None = None
        self._slack = HeapTrimmer(trim)
        self._loading: asyncio.Task[None] | None = None
        self._recording: asyncio.Task[None] | None = None

    async def main(self) -> int:
        """Start, serve, stop."""
        if not codec.COMPILED:
            logger.warning("the compiled codec is missing: the slower reference codec is used")
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._end, number)
        claimed = self._claimed
        self._bootstrap = Bootstrap(self._config, claimed.directory, claimed.tls, self._clock.now_ms())
        if not await self._bootstrap.join(claimed.http, claimed.https, self._stop):
            return 0
        self._build()
        try:
            await self._serve()
            if self._failure is None:
                await self._hand_over()
        finally:
            await self._close()
        if isinstance(self._failure, DamagedStore | NewerVersion):
            raise self._failure
        if self._failure is not None:
            raise StartupError(str(self._failure)) from self._failure
        logger.info("node %s has stopped", self._config.name)
        return 0

    def _end(self, number: signal.Signals) -> None:
        logger.info("node %s stops: %s", self._config.name, number.name)
        self._stop.set()

    def _build(self) -> None:
        """Wire the parts; nothing runs yet."""
        config, loop = self._config, asyncio.get_running_loop()
        bootstrap = self._bootstrap
        environment = self._environment = bootstrap.environment
        store = self._store = bootstrap.store
        marks = {node: peer.mark for node, peer in bootstrap.known.items()}
        core = self._core = make_core(config, store, environment.boot, marks, self._clock.now_ms())
        self._healing = bootstrap.attach(core.host)
        self._claimed.tls.has_user = lambda name: core.metadata.accounts.user(name) is not None
        self._logins = Authenticator(lambda: core.metadata, self._claimed.tokens)
        self._watch = ClusterMonitor(core.host.groups, core.names)
        self._driver = driver = Driver(
            core,
            self._clock,
            self._write,
            self._send,
            self._carry_out,
            on_failure=self._failed,
            on_divergence=lambda found: logger.error("%s", self._status.format_divergence(found)),
            resync=self._begin_anew,
            on_sessions_expired=self._watch.sessions_ended,
        )
        self._listener = Listener(
            core.frontend,
            driver.notice,
            self._check_login,
            config.connections_max,
            config.proxy_protocol_from,
            new_session=amqp_sessions(config),
        )
        self._writer = Writer(store, loop, driver.persisted, self._failed)
        here = self._make_here()
        events = LinkEvents(driver.peer_up, driver.peer_down, self._refused)
        addresses = {node: peer.address for node, peer in bootstrap.peers.items()}
        self._network = Network(
            bootstrap.identity(),
            bootstrap.endpoint,
            addresses,
            driver.receive,
            events,
            answers=partial(answer_peer, here),
        )
        self._build_management(here)

    def _build_management(self, here: LocalStats) -> None:
        """Wire what operators see and change: status, metrics and the HTTP API."""
        config, core, names = self._config, self._core, self._core.names
        self._status = CoreStatus(
            config,
            core,
            self._logins.identify,
            local_alarms=[
                LocalAlarm("disk", lambda: self._disk_text),
                LocalAlarm("memory", lambda: self._memory_text),
                LocalAlarm("descriptors", self._listener.alarm),
                LocalAlarm("certificate", self._claimed.tls.alarm),
            ],
            log_bytes=self._store.log_bytes,
            refusals=self._network.refusals,
            flushes_ms=self._writer.flushes_ms,
        )
        self._administration = Administration(core, self._driver.wake)
        self._facts = ClusterStats(here, {node: names[node] for node in core.host.peers}, self._network.query)
        managed = ManagedNode(
            core,
            self._status,
            self._administration,
            names,
            self._listener.accept,
            _open_ports(config),
            self._facts,
            self._claimed.tls.expiries,
        )
        self._admin = AdminServer(build(self._status, managed))
        self._scraped = AdminServer(build_metrics(self._status, managed))
        self._default_user = DefaultUser(config, core, self._administration)

    def _make_here(self) -> LocalStats:
        config, core = self._config, self._core
        process = ProcessStats(
            config.name,
            core,
            sockets_max=clients_max(config.connections_max),
            memory_bytes_max=config.memory_bytes_max or usable_bytes(),
            disk_bytes_min=max(config.disk_free_bytes_min, self._environment.space.low_bytes),
            disk_free_bytes=self._environment.free_bytes,
        )
        return LocalStats(
            config.name,
            core,
            socket_of=self._listener.socket_stats,
            name_of=self._listener.name_of,
            wake=self._driver.wake,
            describe=lambda: process.row() | self._status.attention(),
            lines=self._claimed.lines,
        )

    async def _serve(self) -> None:
        """Open the doors, inner ones first, and wait until it is time to stop."""
        config = self._config
        await self._network.start()
        self._poll_resources()
        self._driver.start()
        claimed = self._claimed
        if self._bootstrap.is_new:
            # A signal does not end this, or the configured user would never be made. A failure does.
            imported = claimed.definitions.users if claimed.definitions is not None else frozenset()
            self._founding = asyncio.create_task(self._default_user.create(imported))
            self._founding.add_done_callback(_raise_again)
            await asyncio.wait([self._founding])
        await self._admin.start(claimed.http, claimed.https, claimed.tls.for_http)
        await self._scraped.start(claimed.metrics)
        if claimed.definitions is not None:
            self._loading = await begin_load(
                self._core, self._administration, claimed.definitions, self._stop
            )
        await self._listener.start(claimed.amqp)
        await self._listener.start(claimed.amqps, claimed.tls.for_amqp)
        self._status.serving = True
        self._look_around()
        self._recording = asyncio.create_task(record(self._core, self._facts))
        self._recording.add_done_callback(_raise_again)
        self._comparing = asyncio.create_task(self._default_user.check(is_new=self._bootstrap.is_new))
        self._comparing.add_done_callback(_raise_again)
        tune_gc()
        logger.info(
            "node %s of cluster %s serves AMQP on %s (warren %s)",
            config.name,
            config.cluster_name,
            config.amqp,
            __version__,
        )
        announce_start(config)
        await self._stop.wait()

    async def _close(self) -> None:
        """Close the doors, outer ones first; what was handed to the writer is still written."""
        self._status.serving = False
        for work in (self._polling, self._watching, self._comparing, self._loading, self._recording):
            if work is not None:
                work.cancel()
        self._listener.close()
        self._claimed.tls.close()
        self._driver.stop()
        await self._network.close()
        await self._admin.close()
        await self._scraped.close()
        self._logins.close()
        if self._failure is None:
            self._writer.close()
            self._healing.close()
            self._environment.close()

    # -- what the driver calls -------------------------------------------------------------------------

    def _write(self, number: int, writes: Sequence[GroupWrite]) -> None:
        self._writer.submit(number, writes)

    def _send(self, envelopes: Mapping[int, Envelope]) -> None:
        for peer, envelope in envelopes.items():
            self._network.send(peer, envelope)

    def _carry_out(self, outputs: list[Output]) -> None:
        self._listener.carry_out(outputs)

    def _failed(self, error: Exception) -> None:
        """Nothing more can be made durable, so nothing more may be promised: the process ends."""
        logger.error("%s; this node stops", error)
        self._failure = error
        self._driver.stop()
        self._stop.set()
        if self._founding is not None:
            self._founding.cancel()

    def _refused(self, node: int, mark: int) -> None:
        """A peer does not talk to this node: perhaps because it remembers more of this node's store than there is."""
        if mark > self._store.mark:
            name = self._config.members[node - 1].name
            self._failed(
                DamagedStore(f"the data of this node are older than what it has acknowledged to {name}")
            )

    def _begin_anew(self, reason: str) -> None:
        """The other nodes have agreed that this one gives up its store."""
        self._failed(DamagedStore(reason))

    def _check_login(self, request: CheckLogin) -> None:
        def result(conn: int, answer: Identity | str) -> None:
            self._core.frontend.login_result(conn, answer)
            self._driver.wake()

        self._logins.answer(request, result)

    # -- the rest of a node's life ---------------------------------------------------------------------

    def _poll_resources(self) -> None:
        """Hold publishers back early enough that consuming and deleting, which write too, still work."""
        self._disk_text = disk_alarm(self._environment, self._config.disk_free_bytes_min)
        self._memory_text = self._memory_alarm.poll()
        disk = Health.LOW_ON_DISK if self._disk_text else Health(0)
        self._core.host.shortage = disk | Health.LOW_ON_MEMORY if self._memory_text else disk
        self._polling = asyncio.get_running_loop().call_later(POLL_S, self._poll_resources)

    def _look_around(self) -> None:
        of_peers = self._core.host.failure_detector.shortages().values()
        if self._disk_text is not None or any(each & Health.LOW_ON_DISK for each in of_peers):
            reclaim_disk_space(self._core.host.groups.values(), self._environment, self._writer)
        self._driver.wake()
        self._healing.poll()
        self._claimed.tls.reload()
        levels = self._core.metadata.parameters.get("", "", logs.PARAMETER)
        self._claimed.levels.follow(levels.value if levels is not None else {})
        self._listener.poll()
        frontend = self._core.frontend
        messages_bytes = frontend.partial_bytes + frontend.unread_bytes + frontend.pending_bytes
        self._slack.poll(messages_bytes + self._claimed.tls.held_bytes)
        self._watch.poll(self._status.alarms())
        self._watching = asyncio.get_running_loop().call_later(WATCH_S, self._look_around)

    async def _hand_over(self) -> None:
        """Tell the clients, until each has said goodbye, and give every leadership to a node that stays."""
        self._listener.stop_accepting()
        self._core.frontend.close_all("broker forced connection closure with reason 'shutdown'")
        self._driver.wake()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEADERSHIP_TRANSFER_S):
                while self._core.host.balancer.transfer_leadership() or self._core.frontend.connection_count:
                    self._driver.wake()
                    await asyncio.sleep(TICK_MS / 1000)
