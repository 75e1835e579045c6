"""The composition root: wires the IO shells to the pure core, starts them, and shuts them down in order."""

import asyncio
import contextlib
import logging
import os
import signal
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import uvloop

from cluster.cluster_time import TICK_MS
from cluster.driver import Driver, ProcessClock
from cluster.replication.version import UnsupportedVersion
from cluster.roster import LeaveReason, Roster
from cluster.transport.hello import TransportError
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from cluster.transport.pieces import Admission
from cluster.transport.seeds import Seeds
from cluster.types import METADATA_GROUP
from node import __version__
from node.auth.authenticator import Authenticator
from node.auth.oauth.setup import make_sign_on
from node.config.addresses import Address
from node.config.rabbitmq_plugins import running_plugins
from node.config.settings import Config, ConfigError
from node.control.processes import ProcessReconciler
from node.management.actions import NodeActions
from node.management.administration import Administration
from node.management.alarms import full_loop
from node.management.alarms.table import LocalAlarm
from node.management.api.request import ManagedNode, OpenPort
from node.management.backups import Backups
from node.management.disks import DiskUse, answer_disk_use
from node.management.finding import Text
from node.management.http.server import AdminServer, build, build_metrics_app
from node.management.memory_holders import MemoryHolders
from node.management.queries import Queries
from node.management.scrubs import Scrub, answer_scrub
from node.management.served_queries import serve_queries
from node.management.stats.cluster import ClusterStats
from node.management.stats.local import LocalStats
from node.management.stats.process import ProcessStats
from node.management.stats.recorder import record
from node.management.status import CoreStatus
from node.management.upgrade import FinishUpgrade
from node.management.view.node import NodeView
from node.net.listener import Listener
from node.runtime.bootstrap import Bootstrap
from node.runtime.bootstrap_status import BootstrapStatus
from node.runtime.client_ports import ClientPorts
from node.runtime.core_factory import make_core, session_options
from node.runtime.damage.room import RoomKeeper
from node.runtime.default_user import DefaultUser
from node.runtime.discovery import pause, stale_store_error
from node.runtime.fallbacks import fallback_warnings
from node.runtime.formation_alarms import no_seeds_alarm, split_alarm
from node.runtime.guest_warning import GuestWarning
from node.runtime.housekeeping import Housekeeping
from node.runtime.links import NODE_TICKS_PER_LINK_TICK, LinkRunner
from node.runtime.load_definitions import begin_load
from node.runtime.login_gate import LoginGate
from node.runtime.memory_wait import wait_for_memory
from node.runtime.monitor import ClusterMonitor
from node.runtime.out_of_memory import OomRecovery, watch_replay
from node.runtime.port_switch import PortSwitch, listens_only_while_ready
from node.runtime.processes.channel import Orders, Report
from node.runtime.processes.participant import SupervisedProcess
from node.runtime.processes.shares import memory_limit_of
from node.runtime.processes.siblings import Siblings, process_config
from node.runtime.protocols import PROTOCOLS, configured_ports, protocol_of, session_factory_of
from node.runtime.protocols.amqp091 import amqp_options
from node.runtime.rabbitmq_compat.image import (
    is_image,
    local_login,
    log_startup_complete,
    publish_addresses,
    write_addresses,
)
from node.runtime.rabbitmq_compat.live_plugins import LivePlugins
from node.runtime.rabbitmq_compat.maintenance import Maintenance
from node.runtime.rabbitmq_compat.tool_socket import ToolSocket
from node.runtime.resource_alarms import ResourceAlarms
from node.runtime.resync import restart_after_bus_error, resync
from node.runtime.roster_follower import RosterFollower, admit
from node.runtime.scrub.repairs import NodeRepairs
from node.runtime.scrub.scrubber import Scrubber
from node.runtime.standby.blank_node import Standby
from node.runtime.standby.other_site import POLL_MS, OtherSite
from node.runtime.standby.primary_client import PrimaryClient
from node.runtime.start_swap import swap_when_needed
from node.runtime.startup import Resources, claim_resources
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin
from node.storage.bus_errors import BUS_ERRORS
from node.storage.data_directory import StartupError
from node.storage.errors import DamagedStore, StoreError
from node.storage.roster_file import NO_SECRET_TEXT
from node.storage.spill_file import DiskSpillFile
from node.storage.writer import Writer
from node.system import swap
from node.system.allocators import tune_gc
from node.system.file_descriptors import clients_max
from node.system.logs import warn_always
from node.system.memory import usage
from node.system.memory_alarm import is_out_of_memory
from node.system.restart import forbid_restart, restart
lazy from node.net.handover import HandoverPort
lazy from node.runtime.otlp.exporter import start_export  # most nodes never need it
lazy from node.session.clients.handovers import Handovers

logger = logging.getLogger(__name__)

LEADERSHIP_TRANSFER_S = 3.0
"""At shutdown, the longest wait for leadership transfers and for the close-ok of the clients."""
DEFAULT_USER_WAIT_S_MAX = 30.0
"""A node that cannot commit its configured user must still answer its operator."""


def run(config: Config, reload: Callable[[], Config], orders: Orders | None = None) -> int:
    """Run a node until SIGTERM or SIGINT, or until it is drained; returns the exit code.

    `reload` reads the settings again. With `orders`, this is one of several processes of the node.

    Raises:
        StartupError: the node cannot start.
        ConfigError: this release cannot run on these data, so a restart would not help.
    """
    siblings = Siblings(orders)
    config = config if orders is None else process_config(orders)
    resources = claim_resources(config, siblings)
    if siblings.is_first:
        publish_addresses(config)
    BUS_ERRORS.catch(partial(restart_after_bus_error, is_supervised=siblings.is_supervised))
    node = Node(config, reload, resources, siblings)
    try:
        uvloop.run(node.main())
        if node.must_restart:
            restart()
    except DamagedStore as damage:
        resync(config, damage, node.roster)
    except (StoreError, TransportError) as error:
        raise StartupError(str(error)) from error
    except UnsupportedVersion as error:
        raise ConfigError(str(error)) from error
    finally:
        resources.directory.close()
    return 0


def _lacks_memory(error: Exception) -> bool:
    """A damaged length can make an allocation fail too."""
    return not isinstance(error, DamagedStore) and is_out_of_memory(error)


def _open_ports(config: Config) -> list[OpenPort]:
    """The listeners, as the HTTP API reports them."""
    listeners: dict[str, Iterable[Address] | None] = {
        "amqp": config.amqp,
        "clustering": [config.cluster],
        "http": config.http,
        "amqp/ssl": config.amqps,
        "https": config.https,
    }
    listeners |= {port.api_name: addresses for port, addresses in configured_ports(config)}
    return [
        OpenPort(protocol, *each) for protocol, addresses in listeners.items() for each in addresses or ()
    ]


class Node:
    def __init__(
        self, config: Config, reload: Callable[[], Config], resources: Resources, siblings: Siblings
    ) -> None:
        self._siblings = siblings
        self._config = config
        self._plugins = LivePlugins(config, reload, self._change_ports)
        self._open_ports = _open_ports(config)
        self._resources = resources
        self._clock = ProcessClock()
        self._failure: Exception | None = None
        self._stop = asyncio.Event()
        self._default_user_task: asyncio.Task[None] | None = None
        self._participant: SupervisedProcess | None = None
        self._exit_stack = contextlib.AsyncExitStack()  # of the shutdown, when the store is closed
        self._tasks: list[asyncio.Task[None]] = []  # cancelled at shutdown
        self._baseline_rss_bytes = usage().resident
        self._memory_limit = memory_limit_of(config, siblings.process)
        self._out_of_memory = OomRecovery(resources.directory.path)
        self._bootstrap = Bootstrap(config, resources.directory, resources.tls)
        self._spill_file = DiskSpillFile(resources.directory.path)
        self._other_site: OtherSite | None = None
        self.must_restart = False  # the next process deals with a removal, a successor, or a boot epoch
        self._later_boot = 0  # see `Turn.later_boot`

    @property
    def roster(self) -> Roster:
        return self._bootstrap.local.roster

    async def main(self) -> None:
        try:
            await self._run()
        except Exception as error:  # once the node runs, `_fail` gets it
            if _lacks_memory(error):
                raise self._on_out_of_memory(Text) from error
            if not (isinstance(error, StoreError) and self._bootstrap.request_check(error)):
                raise
            self.must_restart = True
        finally:
            self._out_of_memory.close()

    async def _run(self) -> None:
        for warning in fallback_warnings():
            logger.warning("%s", warning.text)
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._on_signal, number)
        self._siblings.start()
        waiting = BootstrapStatus(self._config, self._siblings)
        if not await wait_for_memory(self._config, self._resources, self._out_of_memory, waiting, self._stop):
            return
        resources, standby = self._resources, self._build_standby()
        directory, disk_free_bytes_min = resources.directory.path, self._config.disk_free_bytes_min
        self._spawn(swap_when_needed(self._out_of_memory, self._memory_limit, directory, disk_free_bytes_min))
        status = BootstrapStatus(self._config, self._siblings) if standby is None else standby.status
        if not await self._bootstrap.join(status, resources.http, resources.https, self._stop, standby):
            return
        self._build()
        try:
            await self._serve()
            if self._failure is None:
                await self._drain()
                await self._actions.drain_watch.wait_until_answered()
        finally:
            await self._close()
        if isinstance(self._failure, StoreError | UnsupportedVersion):
            raise self._failure
        if self._failure is not None:
            raise StartupError(str(self._failure)) from self._failure
        logger.info("node %s has stopped", self._config.name)

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Start a task that the shutdown cancels. Its exception is logged at once, not when the task is collected."""
        task = asyncio.create_task(work)
        task.add_done_callback(lambda done: done.cancelled() or done.result())
        self._tasks.append(task)
        return task

    def _on_signal(self, number: signal.Signals) -> None:
        logger.info("node %s stops: %s", self._config.name, number.name)
        forbid_restart()
        self._stop.set()

    def _build_standby(self) -> Standby | None:
        """Begin to watch the site in `standby_of`. Returns what the node runs first, if it is blank."""
        config, bootstrap, resources = self._config, self._bootstrap, self._resources
        if not config.standby_of:
            return None
        client = PrimaryClient(config)
        self._other_site = OtherSite(
            config,
            client,
            cluster_id=lambda: resources.directory.identity.cluster_id,
            is_stranded=bootstrap.needs_peer_to_start,
            on_leave=self._on_primary_role_lost,
        )
        self._spawn(self._other_site.run())
        return Standby(config, resources, self._siblings, client) if bootstrap.is_standby else None

    def _build(self) -> None:
        """Wire the parts; nothing runs yet."""
        config, bootstrap, loop = self._config, self._bootstrap, asyncio.get_running_loop()
        environment = self._environment = bootstrap.environment
        store = self._store = bootstrap.store
        core = self._core = make_core(
            config,
            bootstrap.local,
            store,
            self._spill_file,
            boot=environment.boot,
            marks=bootstrap.marks,
            loaded=bootstrap.loaded,
            is_new_cluster=bootstrap.is_new,
            memory_bytes=self._memory_limit.poll(),
            now_ms=self._clock.now_ms(),
        )
        self._resync_task = bootstrap.attach(core.host)
        self._build_login_gate()
        self._monitor = ClusterMonitor(core.host.handles, core.names)
        self._driver = driver = Driver(
            core,
            self._clock,
            on_failure=self._fail,
            on_divergence=lambda divergence: logger.error("%s", self._status.format_divergence(divergence)),
            resync=self._on_resync,
            on_sessions_expired=self._monitor.sessions_ended,
            on_roster=lambda _: self._roster_follower.follow(),
            on_later_boot=self._on_later_boot,
            on_tick=self._on_tick,
            backlog_ms=core.host.health.backlog_ms,
            busy_groups=core.host.replicas.count_busy,
        )
        self._build_client_listeners()
        self._writer = Writer(store, loop, driver.persisted, self._fail)
        self._prefetcher = store.prefetcher
        self._prefetcher.start(loop.call_soon_threadsafe, driver.prefetched, self._fail)
        self._spill_file.start(loop.call_soon_threadsafe, driver.prefetched, self._fail)
        self._view = NodeView(core, lambda: self._network.refusals())  # noqa: PLW0108 - it is built later
        self._build_resource_alarms()
        self._queries = Queries(core.node_id, core.names, self._query_peer)
        self._build_network()
        driver.attach(self._writer.submit, self._network.send, self._listener.execute)
        self._build_management()
        self._build_port_switch()
        self._process_reconciler = ProcessReconciler(core.host.membership, core.node_id, config.processes)
        self._housekeeping = Housekeeping(
            core,
            self._resources,
            self._alarms,
            self._resync_task,
            self._listener,
            self._monitor,
            self._status,
        )

    def _build_resource_alarms(self) -> None:
        self._memory_holders = MemoryHolders(
            self._view,
            root=self,
            program_bytes=self._baseline_rss_bytes,
            links=self._links.manager.rows,
            socket_bytes=lambda: self._memory_limit.read_charged().sockets,
        )
        context = self._core.frontend.context
        admission = self._payload_admission = Admission(
            lambda: context.memory.own_room.budget_bytes // 2 - self._writer.unwritten_bytes,
            self._writer.watch,
        )
        self._alarms = ResourceAlarms(
            self._config,
            self._core,
            self._store,
            self._writer,
            memory_limit=self._memory_limit,
            out_of_memory=self._out_of_memory,
            holders=self._memory_holders,
            sockets=self._listener.buffers,
            on_failure=self._fail,
            large_bytes=lambda: context.counters.large_bytes + admission.total_bytes,
        )
        self._links.follow_memory_limit(self._memory_limit.size_bytes)
        self._memory_limit.followers += (self._on_memory_limit, self._links.follow_memory_limit, swap.resize)

    def _build_login_gate(self) -> None:
        config, core = self._config, self._core
        self._resources.tls.has_user = lambda name: core.metadata.accounts.user(name) is not None
        self._authenticator = Authenticator(
            lambda: core.metadata, self._resources.tokens, self._resources.chain
        )
        local = local_login(config, self._siblings.node_directory)
        self._login_gate = LoginGate(config, core.host, self._authenticator, local)

    def _build_client_listeners(self) -> None:
        self._core.frontend.context.stopwatch.now_ms = self._clock.peek_ms
        config, core = self._config, self._core
        self._listener = Listener(
            core.frontend,
            self._driver.schedule_turn_if_work,
            self._check_login,
            config.connections_max,
            config.proxy_protocol_from,
            check_lease=self._check_lease,
            pacer=self._driver.pacer,
            overload=core.host.health.overload,
        )
        loop = asyncio.get_running_loop()
        core.frontend.context.faults.on_damage = lambda damage: loop.call_soon(self._fail, damage)
        self._ports = ClientPorts(
            config, self._listener, self._resources.tls, lambda now, port: session_factory_of(now, core, port)
        )
        self._links = LinkRunner(config, core, self._listener, self._driver.schedule_turn_if_work)

    def _build_port_switch(self) -> None:
        switch = self._port_switch = PortSwitch(self._config, self._core, self._status, self._ports)
        maintenance = Maintenance(self._core.host, on_change=switch.check, wake=self._driver.wake)
        self._tool_socket = ToolSocket(
            {"plugins": self._plugins.reload, "drain": maintenance.drain, "revive": maintenance.revive}
        )

    def _build_network(self) -> None:
        bootstrap, driver, host = self._bootstrap, self._driver, self._core.host
        identity = replace(
            bootstrap.identity(),
            roster=lambda: host.roster,
            on_roster=self._on_peer_roster,
            on_address=self._on_peer_address,
        )
        self._seeds = Seeds(identity)
        self._network = Network(
            identity,
            self._config.cluster,
            {},
            driver.receive,
            ConnectionEvents(
                driver.peer_up, driver.peer_down, self._on_rejected_by_peer, self._on_later_boot
            ),
            on_query=self._queries.answer_peer,
            admit=partial(admit, host.membership, host.health, host.groups[METADATA_GROUP]),
            admission=self._payload_admission,
        )
        self._core.relay.unsent_bytes = self._network.answer_bytes
        self._roster_follower = RosterFollower(
            bootstrap.local,
            host.membership,
            host.peers,
            self._network,
            adopt=driver.adopt_roster,
            on_change=self._on_roster,
        )

    def _build_management(self) -> None:
        """Wire what operators see and change: status, metrics and the HTTP API."""
        config, core = self._config, self._core
        self._actions = NodeActions(core, self._driver.wake)
        self._queries.serve(FinishUpgrade, lambda _: self._actions.finish_upgrade())
        self._build_status()
        self._administration = Administration(core, self._driver.wake, self._queries)
        managed = ManagedNode(
            self._view,
            self._status,
            self._administration,
            self._actions,
            self._listener.accept,
            self._open_ports,
            self._queries,
            self._cluster_stats,
            Backups(
                core.host.backups,
                self._driver.wake,
                cluster_id=self._resources.directory.identity.cluster_id,
                cluster_name=config.cluster_name,
            ),
            self._resources.tls.expiries,
            config.binding_key_style,
            links=self._links.manager,
            amqp_options=amqp_options(config),
            trusts_loopback=config.trust_loopback,
            config=lambda: self._config,
        )
        serve_queries(managed, self._memory_holders)
        self._http_server = AdminServer(
            build(self._status, managed, trusts_loopback=config.trust_loopback, sign_on=make_sign_on(config)),
            self._driver.rouse,
            self._listener.buffers,
        )
        self._metrics_server = AdminServer(
            build_metrics_app(self._status, managed, is_per_object=config.metrics_per_object),
            self._driver.rouse,
            self._listener.buffers,
        )
        self._default_user = DefaultUser(config, core, self._administration)

    def _build_status(self) -> None:
        config, core = self._config, self._core
        self._guest_warning = GuestWarning(
            lambda: core.metadata.accounts.user("guest"), self._login_gate.admits_guest
        )
        self._loop_watch = full_loop.LoopWatch(self._view, lambda: self._driver.turn_count)
        self._cluster_stats = ClusterStats(self._build_local_stats(), self._queries)
        self._build_scrubber()
        self._status = CoreStatus(
            config,
            self._view,
            self._login_gate.identify,
            self._cluster_stats,
            siblings=self._siblings,
            local_alarms=[
                LocalAlarm("disk", lambda: self._alarms.disk),
                LocalAlarm("memory", lambda: self._alarms.memory),
                LocalAlarm("out_of_memory", lambda: self._out_of_memory.alarm(self._memory_holders.recent)),
                LocalAlarm("descriptors", self._listener.alarm),
                LocalAlarm("certificate", self._resources.tls.alarm),
                LocalAlarm("split_cluster", lambda: split_alarm(config, core.host.roster)),
                LocalAlarm("no_seeds", lambda: no_seeds_alarm(config, core.host.roster)),
                LocalAlarm("link_stalled", lambda: self._links.alarm),
                LocalAlarm("loop_full", self._loop_watch.alarm),
                LocalAlarm("damaged_store", lambda: self._scrubber.status().damage_alarm()),
                LocalAlarm("scrub", lambda: self._scrubber.status().scrub_alarm()),
            ],
            log_bytes=self._store.log_bytes,
            cluster_id=self._resources.directory.identity.cluster_id,
            flushes_ms=self._writer.flushes_ms,
            reclaimable_bytes=lambda: self._environment.space.reclaimable_bytes,
            turn_count=lambda: self._driver.turn_count,
            scrub=self._scrubber.status,
            holders=self._memory_holders,
            warnings=lambda: [
                *self._guest_warning.active(),
                *(self._other_site.warnings() if self._other_site else ()),
                *fallback_warnings(),
            ],
        )

    def _build_scrubber(self) -> None:
        environment, thread = self._environment, ThreadPoolExecutor(1, "scrub")
        repairs = self._repairs = NodeRepairs(
            self._core.host,
            environment,
            self._writer,
            queries=self._queries,
            thread=thread,
            wake=self._driver.wake,
        )
        scrubber = self._scrubber = Scrubber(self._config, environment, thread, repairs.attempt, self._fail)
        self._core.host.store_repair.on_rewrite = scrubber.on_rewrite
        self._queries.serve(Scrub, partial(answer_scrub, scrubber.begin, scrubber.status))

    def _start_room_keeper(self) -> None:
        """Before any peer sends a copy."""
        keeper = RoomKeeper(
            self._core.host,
            self._environment,
            self._resync_task,
            queries=self._queries,
            free_bytes_min=self._config.disk_free_bytes_min,
            wake=self._driver.wake,
        )
        self._spawn(keeper.run())

    def _build_local_stats(self) -> LocalStats:
        config = self._config
        self._queries.serve(DiskUse, partial(answer_disk_use, self._environment.space, self._writer))
        process = self._process_stats = ProcessStats(
            config.name,
            self._view,
            sockets_max=clients_max(config.connections_max),
            memory_bytes_max=self._memory_limit.size_bytes,
            disk_bytes_min=max(config.disk_free_bytes_min, self._environment.space.low_bytes),
            disk_free_bytes=lambda: self._environment.space.free_bytes,
            plugins=running_plugins(port.setting for port, _ in configured_ports(config)),
            loop_busy_share=lambda: self._loop_watch.use.busy_share,
        )
        return LocalStats(
            config.name,
            self._view,
            socket_stats_of=self._listener.socket_stats,
            name_of=self._listener.name_of,
            actions=self._actions,
            describe_process=process.row,
            attention=lambda: self._status.attention(),  # noqa: PLW0108 - the status is built later
            lines=self._resources.lines,
        )

    async def _serve(self) -> None:
        """Start the cluster port, then HTTP, then those for clients, and wait for the stop signal."""
        self._start_trace_export()
        self._start_room_keeper()
        self._siblings.presence.enter()
        self._core.lease.honour_old_promises(self._clock.now_ms())
        await self._start_network()
        self._alarms.start(self._driver)
        self._driver.start()
        if self._other_site is not None:
            self._other_site.attach(self._core, self._administration)
            self._driver.repeat(POLL_MS, self._other_site.poll)
        resources = self._resources
        if self._bootstrap.is_new or self._default_user.is_pending:
            await self._create_default_user()
        await self._http_server.start(resources.http, resources.https, resources.tls.wrap_for_http)
        await self._metrics_server.start(
            resources.metrics, resources.metrics_tls, resources.tls.wrap_for_http
        )
        self._housekeeping.start(self._driver)
        self._driver.repeat(full_loop.POLL_MS, self._loop_watch.poll)
        self._spawn(self._loop_watch.run())
        self._scrubber.start()
        if self._siblings.is_supervised:
            self._join_process_group()
        tune_gc()
        if await self._login_gate.wait_for_users(self._stop):
            await self._serve_clients()
        await self._stop.wait()

    async def _create_default_user(self) -> None:
        """A single node has its configured user before it opens a port. A failure of the node cancels the wait."""
        user, imported, is_new = self._default_user, self._resources.imported_users, self._bootstrap.is_new
        if is_new:
            self._default_user_task = self._spawn(user.create(imported))
            await asyncio.wait([self._default_user_task])
        self._default_user_task = self._spawn(user.finish(imported, is_resumed=not is_new))
        if not is_new and self._core.host.roster.is_one_node:
            await asyncio.wait([self._default_user_task], timeout=DEFAULT_USER_WAIT_S_MAX)

    def _start_trace_export(self) -> None:
        """Unlike OpenTelemetry's SDKs, a node has no default endpoint."""
        if any(
            os.environ.get(f"OTEL_EXPORTER_OTLP_{each}", "").strip()
            for each in ("ENDPOINT", "TRACES_ENDPOINT")
        ):
            tracer = self._core.frontend.context.tracer
            if (
                exporter := start_export(os.environ, tracer, self._status.spans, self._config.name)
            ) is not None:
                self._exit_stack.push_async_callback(exporter.close)

    def _join_process_group(self) -> None:
        participant = self._participant = SupervisedProcess(
            self._config,
            self._siblings,
            self._core,
            self._status,
            self._ports,
            self._clock.now_ms,
            self._fail,
        )
        self._spawn(participant.run())
        core, siblings = self._core, self._siblings
        if self._config.processes > 1 and siblings.inbox is not None:
            parts = core.service(Handovers), self._listener, self._ports
            HandoverPort(*parts, inbox=siblings.inbox, inbox_of=siblings.inbox_of).start()

    async def _serve_clients(self) -> None:
        resources = self._resources
        if resources.definitions is not None:
            self._tasks.append(
                await begin_load(self._core, self._administration, resources.definitions, self._stop)
            )
        if not self._siblings.is_supervised:
            await self._port_switch.start(resources.clients, self._driver)
            self._spawn(self._port_switch.run(self._stop, self._fail))
        if is_image():
            await self._tool_socket.start(self._siblings.process)
            await self._plugins.catch_up()
        self._status.serving = True
        self._out_of_memory.serve(watch_replay(self._core.host.groups))
        self._links.start()
        self._spawn(record(self._cluster_stats, self._status.update_copied))
        if self._config.guest_warning:
            self._spawn(self._guest_warning.run(self._administration, is_logged=self._siblings.is_first))
        if self._siblings.is_first:
            if not self._bootstrap.is_new:
                self._spawn(self._default_user.compare())
            await self._announce_ready()

    async def _change_ports(self, config: Config) -> None:
        await self._ports.change(config, is_shared=self._siblings.is_supervised)
        self._config = config
        for protocol in PROTOCOLS.values():
            protocol.reconfigure(config, self._core)
        self._open_ports[:] = _open_ports(config)
        self._process_stats.plugins = running_plugins(port.setting for port, _ in configured_ports(config))
        if self._siblings.is_first:
            write_addresses(config)

    async def _announce_ready(self) -> None:
        """Scripts connect when they read these lines. By then all processes of the node should take clients."""
        config = self._config
        opens_later = self._siblings.is_supervised or listens_only_while_ready(config)
        while opens_later and self._status.unready_reason() is not None:
            if self._stop.is_set():
                return
            await pause(self._stop, TICK_MS / 1000)
        for port, address in configured_ports(config):
            if (protocol := protocol_of(port).name) != "AMQP":  # which has the last line
                logger.info("node %s serves %s on %s (%s)", config.name, protocol, address, port.setting)
        logger.info(
            "node %s of cluster %s serves AMQP on %s (warren %s)",
            config.name,
            config.cluster_name,
            config.amqp,
            __version__,
        )
        log_startup_complete(config)

    async def _start_network(self) -> None:
        """A single node can do without its cluster port. Raises TransportError or StartupError for any other."""
        config, local = self._config, self._bootstrap.local
        self._roster_follower.follow()
        for note in local.notes() if self._siblings.is_first else ():
            warn_always(logger, note)
        self._core.host.membership.register(self._bootstrap.profile)
        self._spawn(self._roster_follower.run(self._seeds))
        if not config.cluster_secret:
            if not self.roster.is_one_node:
                raise StartupError(NO_SECRET_TEXT)
            logger.info("no node can join this one: for that, give all of them the same cluster_secret")
            return
        try:
            await self._network.start()
        except TransportError as error:
            if not self.roster.is_one_node or self._siblings.is_supervised:
                raise
            logger.warning("no node can join this one: %s", error)

    async def _close(self) -> None:
        """Stop the client ports first and the store last. Writes that were submitted still complete."""
        self._status.serving = False
        self._siblings.report(Report("is stopping", is_done=True))
        self._tool_socket.close()
        self._alarms.stop()
        self._housekeeping.stop()
        self._scrubber.cancel()
        for task in self._tasks:
            task.cancel()
        self._ports.stop_accepting()
        self._links.close()
        self._listener.close()
        self._resources.tls.close()
        self._driver.stop()
        await self._network.close()
        self._siblings.presence.leave()
        await self._roster_follower.close()
        await self._http_server.close()
        await self._metrics_server.close()
        self._authenticator.close()
        if self._resources.chain is not None:
            await self._resources.chain.close()
        if self._failure is None:
            await self._scrubber.stop()
            self._prefetcher.close()
            self._spill_file.close()
            self._writer.close()
            self._resync_task.close()
            self._environment.raise_boot_epoch(self._later_boot)
            self._environment.close()
        await self._exit_stack.aclose()

    # -- callbacks of the parts -------------------------------------------------------------------------

    async def _query_peer(self, node: int, request: bytes) -> list[bytes] | None:
        return await self._network.query(node, request)

    def _check_lease(self) -> None:
        self._driver.rouse()
        self._core.lease.check(self._clock.now_ms())

    def _on_tick(self) -> None:
        self._listener.note_lease_checked(self._driver.ticked_s)
        if self._core.clock.ticks % NODE_TICKS_PER_LINK_TICK == 0:
            self._links.tick()

    def _fail(self, error: Exception) -> None:
        """Nothing more can be made durable, so nothing more may be promised: the process ends."""
        if _lacks_memory(error):
            error = self._on_out_of_memory(self._memory_holders.present)
        if not isinstance(error, DamagedStore):  # `resync` says what follows from that
            logger.error("%s; this node stops", str(error) or type(error).__name__)
        self._failure = error
        self._driver.stop()
        self._stop.set()
        if self._default_user_task is not None:
            self._default_user_task.cancel()

    def _on_out_of_memory(self, holders: Callable[[], Text]) -> StartupError:
        """After a failed start, only a new process is sure to have the memory to say so. It is as safe as a crash."""
        cause = self._out_of_memory.fail(holders)
        if self._out_of_memory.should_restart and not self._stop.is_set():
            logger.error("%s", cause)
            restart()
        return StartupError(cause)

    def _on_memory_limit(self, size_bytes: int) -> None:
        logger.info("the memory limit of node %s is now %d MiB", self._config.name, size_bytes >> 20)
        self._process_stats.memory_bytes_max = size_bytes
        self._core.frontend.context.resize_budgets(session_options(self._config, size_bytes))

    def _on_peer_roster(self, roster: Roster) -> None:
        self._roster_follower.adopt(roster)

    def _on_peer_address(self, node: int, address: str) -> None:
        self._roster_follower.announce(node, address)

    def _on_roster(self, roster: Roster) -> None:
        node = self._core.node_id
        self._siblings.presence.note_other_nodes(exist=not roster.is_one_node)
        if self._siblings.is_first:
            self._process_reconciler.follow()
            if not roster.is_one_node:
                self._default_user.revoke_remote_guest()
        if roster.has_removed(node) and not self._stop.is_set():
            tombstone = roster.tombstone(node)
            self.must_restart = tombstone is None or tombstone.departure is not LeaveReason.DRAINED
            self._stop.set()

    def _on_rejected_by_peer(self, node: int, mark: int) -> None:
        """A peer that has seen a higher mark of this store than it has now proves that the store is stale."""
        if mark > self._store.mark:
            self._fail(stale_store_error(self._core.names[node]))

    def _on_later_boot(self, boot: int) -> None:
        self._later_boot = max(self._later_boot, boot)
        if not self._stop.is_set():
            logger.warning(
                "the cluster knows an earlier process of this node by the higher boot epoch %d, "
                "and takes nothing from this one: it restarts above that",
                boot,
            )
            self.must_restart = True
            self._stop.set()

    def _on_primary_role_lost(self) -> None:
        """A supervisor sees that in the data directory, and restarts the whole node."""
        if not self._stop.is_set():
            self.must_restart = not self._siblings.is_supervised
            self._stop.set()

    def _on_resync(self, reason: str) -> None:
        """The other nodes have agreed that this one discards its store."""
        self._fail(self._repairs.verdict(reason))

    def _check_login(self, request: CheckLogin) -> None:
        def result(conn: int, answer: Identity | str) -> None:
            self._driver.rouse()
            self._core.frontend.login_result(conn, answer)
            self._driver.wake()

        self._login_gate.answer(request, result, self._core.frontend.is_connected)

    async def _drain(self) -> None:
        """Stop the links, close the client connections gracefully, and transfer every leadership to another node."""
        if self._participant is not None:
            self._participant.stop()
        self._ports.stop_accepting()
        self._core.standby_reports.save()
        await self._links.hand_over()
        self._core.frontend.close_all("broker forced connection closure with reason 'shutdown'")
        self._core.host.health.give_up_lease()
        self._driver.wake()
        await asyncio.sleep(TICK_MS / 1000)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEADERSHIP_TRANSFER_S) as timeout:
                while self._core.host.balancer.transfer_leadership() or self._listener.has_clients:
                    if self._core.frontend.context.closes.waiting and self._failure is None:
                        timeout.reschedule(asyncio.get_running_loop().time() + LEADERSHIP_TRANSFER_S)
                    self._driver.wake()
                    await asyncio.sleep(TICK_MS / 1000)
        if self._participant is not None:
            await self._participant.finish(LEADERSHIP_TRANSFER_S)
