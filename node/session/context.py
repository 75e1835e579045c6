"""What all sessions of a node share: the port to the groups, pending requests, consumers, flow control and output."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from cluster.replication.envelope import FREEZE_MS_MAX
from cluster.timeouts import FAILOVER_MS_MAX
from cluster.types import transient_group_of
from node.broker.events import EVENT_EXCHANGE, TRACE_EXCHANGE
from node.limits import AUDIT_AGE_S_MAX, AUDIT_BYTES_MAX, REQUEST_TIMEOUT_MS, SUBMITTED_BYTES_MAX
from node.session.access.login_tickets import LoginTickets
from node.session.access.readers import Readers
from node.session.clients.closes import ClosePacer
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import Timers
from node.session.delivery.consumer import Consumers
from node.session.delivery.locator import Locator
from node.session.delivery.progress import Stopwatch
from node.session.delivery.succession import Successions
from node.session.faults import Faults
from node.session.flow_control.backpressure import BackPressure
from node.session.flow_control.budget import Budget
from node.session.flow_control.consumer_lag import LagControl
from node.session.flow_control.expansion import Expansions
from node.session.flow_control.input_budget import InputBudget
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.flow_control.output_budget import OutputBudget
from node.session.flow_control.publish_rate_limit import Throttles
from node.session.flow_control.read_gate import ReadGate
from node.session.flow_control.stream_names import StreamNameAdmission
from node.session.flow_control.windows import WindowCaps
from node.session.interfaces import NodeInterface, Output
from node.session.monitoring.counters import NodeCounters
from node.session.monitoring.events import EventPublisher
from node.session.monitoring.firehose import Firehose
from node.session.monitoring.sender import BoundedSender
from node.session.monitoring.taps import Taps
from node.session.pending_requests import PendingRequests
from node.session.publishing.router import Router
from node.session.publishing.shared_runs import SharedRuns
from node.session.topology.metadata_sync import MetadataSync
from node.session.topology.moving_queues import MovingQueues
from node.session.topology.queue_creation import QueueCreator
from node.session.topology.request_batcher import RequestBatcher
from node.session.topology.watchers import QueueWatchers
from node.session.tracing.deliveries import DeliveryTracer
from node.session.tracing.publishes import PublishTracer
from node.session.tracing.tracer import Tracer

assert FREEZE_MS_MAX + FAILOVER_MS_MAX < REQUEST_TIMEOUT_MS, "a backup and an election fail no request"


@dataclass(slots=True, frozen=True)
class SessionOptions:
    """Limits and options for the sessions of a node.

    Args:
        connection_bytes_max: if a client has submitted more bytes than this and they are not applied yet, its socket is
            not read.
        node_bytes_max: the same bound for all connections together. Both also bound open transactions.
        budget_bytes_max: most bytes of unfinished messages of all connections together. Also most bytes that were sent
            to all clients together and are not read yet.
        output_bytes_max: most bytes of deliveries for one connection in one turn. The others wait as references.
        request_timeout_ms: how long a request waits for a majority.
        consumer_timeout_ms: for the consumers of clients, where neither they nor their queues have one; 0: none.
        loopback_users: users who may log in only from this host.
        takes_tokens: True: clients may log in with a token in place of a password.
        has_remote_users: True: a server decides the permissions of some users, who need not be stored.
        events_need_tag: False: the permission to read the event exchange is enough to bind to it.
        trusts_external_link_creators: False: no link gets its permissions from a token or a server's user.
        audit_bytes_max, audit_age_s_max: the bounds of the audit trail.
        cluster_id: tells this cluster from others of its name. Clients see it before they log in.
    """

    connection_bytes_max: int = 8 << 20
    node_bytes_max: int = SUBMITTED_BYTES_MAX
    budget_bytes_max: int = 1 << 30
    output_bytes_max: int = 3 << 19
    request_timeout_ms: int = REQUEST_TIMEOUT_MS
    consumer_timeout_ms: int = 0
    loopback_users: tuple[str, ...] = ("guest",)
    takes_tokens: bool = False
    has_remote_users: bool = False
    events_need_tag: bool = True
    trusts_external_link_creators: bool = True
    audit_bytes_max: int = AUDIT_BYTES_MAX
    audit_age_s_max: int = AUDIT_AGE_S_MAX
    cluster_id: str = ""


class SessionContext:
    """One for each node. `sessions` is a live view of all connected clients, by connection."""

    __slots__ = (
        "batcher",
        "channel_counts",
        "closes",
        "consumers",
        "counters",
        "dirty",
        "events",
        "expansions",
        "faults",
        "firehose",
        "gate",
        "input_budget",
        "lag_control",
        "local_transient_groups",
        "locator",
        "memory",
        "metadata_sync",
        "moves",
        "node",
        "options",
        "output_budget",
        "outputs",
        "pressure",
        "publish_tracer",
        "queue_creator",
        "queue_watchers",
        "readers",
        "requests",
        "router",
        "shared_runs",
        "stalled",
        "stopwatch",
        "stream_names",
        "successions",
        "taps",
        "throttles",
        "tickets",
        "timers",
        "topics",
        "tracer",
        "transactions",
        "windows",
    )  # fmt: skip

    def __init__(
        self, options: SessionOptions, node: NodeInterface, sessions: Mapping[int, ClientConnection]
    ) -> None:
        self.options = options
        self.node = node
        self.local_transient_groups = (transient_group_of(node.node_id),)  # as in `RoutePlan.groups`
        self.outputs: list[Output] = []
        self.faults = Faults(node.now_ms, self.outputs)
        self.closes = ClosePacer(self.faults)
        self.timers = Timers(node, self.closes)
        self.tickets = LoginTickets(node)
        self.readers = Readers()
        self.tracer = Tracer(node)
        self.publish_tracer = PublishTracer(node, self.tracer)
        self.counters: NodeCounters = NodeCounters(
            node.now_ms,
            lambda: self.router.flush_counts(),  # noqa: PLW0108 - it comes later
            lambda: drop_leftovers(node, sessions, self.router, self.counters),
        )
        self.requests = PendingRequests(node, self.timers, options.request_timeout_ms)
        self.shared_runs = SharedRuns(self.requests)
        self.gate = gate = ReadGate(sessions, self.outputs)
        self.pressure = BackPressure(options.connection_bytes_max, options.node_bytes_max, sessions, gate)
        self.transactions: Budget[Any] = Budget(options.node_bytes_max, sessions)  # of `Transaction`
        self.memory = MemoryGuard(gate, self.requests)
        self.metadata_sync = MetadataSync(self.requests, sessions)
        self.channel_counts: dict[str, int] = {}  # open channels of each user
        self.input_budget = InputBudget(
            options.budget_bytes_max, sessions, self.pressure, self.timers, self.memory, gate=gate
        )
        self.throttles = Throttles(node, sessions, gate, self.timers, self.input_budget)
        self.expansions = Expansions(gate, self.pressure, self.throttles, self.outputs)
        self.lag_control = LagControl(gate, node.now_ms())
        self.locator = Locator(node)
        self.dirty: dict[int, ClientConnection] = {}  # connections with something to send
        self.stalled: dict[int, ClientConnection] = {}  # connections whose deliveries go on in the next turn
        self.output_budget = OutputBudget(
            options.budget_bytes_max, sessions, self.stalled, self.outputs, self.timers
        )
        self.stopwatch = Stopwatch(node, self.counters)
        notes = DeliveryTracer(node, self.tracer)
        self.consumers = Consumers(
            node,
            self.locator,
            self.output_budget,
            self.stalled,
            self.stopwatch,
            notes=notes,
            faults=self.faults,
        )
        self.windows = WindowCaps(self.consumers, self.memory)
        self.successions = Successions(self.consumers, options.request_timeout_ms)
        self.moves = MovingQueues(self.requests, self.consumers)
        self.stream_names = StreamNameAdmission(node, self.memory, self.moves)
        self.batcher = RequestBatcher(node)
        self.queue_creator = QueueCreator(node, self.memory)
        self.queue_watchers = QueueWatchers()
        self.router: Router = Router(node, self.moves, self.queue_creator, self.counters)
        self.topics = self.router.topics
        self.taps = Taps(node, self.timers, self.router)
        self.events = EventPublisher(self._bounded_sender(EVENT_EXCHANGE), self.requests, self.metadata_sync)
        self.firehose = Firehose(self._bounded_sender(TRACE_EXCHANGE), self.requests)

    def _bounded_sender(self, exchange: str) -> BoundedSender:
        return BoundedSender(exchange, self.router, self.requests, self.pressure, self.outputs)

    def count_channel(self, user: str, change: int) -> None:
        count = self.channel_counts.get(user, 0) + change
        if count:
            self.channel_counts[user] = count
        else:
            del self.channel_counts[user]

    def resize_budgets(self, options: SessionOptions) -> None:
        """Take the budgets of these options. `Frontend.set_headroom` resizes those that also shrink with the room."""
        self.options = replace(
            self.options, node_bytes_max=options.node_bytes_max, budget_bytes_max=options.budget_bytes_max
        )
        self.transactions.bytes_max = options.node_bytes_max
        self.input_budget.budget.bytes_max = options.budget_bytes_max


def drop_leftovers(
    node: NodeInterface, sessions: Mapping[int, ClientConnection], router: Router, counters: NodeCounters
) -> None:
    """Drops what a node keeps of users and vhosts that were deleted: their route caches and their counters.

    It compares with the metadata instead of following its effects. A snapshot has none, and a message that is under way
    can bring an entry back.

    What a connection still refers to stays until a later call. The name "" is nobody's, and always stays.
    """
    metadata = node.metadata
    router.clear_stale_plans()
    owners = {*router.owners(), *[(vhost, "") for vhost in counters.vhost_names()]}
    gone = {
        (vhost, user)
        for vhost, user in owners
        if (vhost and metadata.topology.exchange(vhost, "") is None)
        or (user and metadata.accounts.user(user) is None)
    }
    if gone:
        for session in sessions.values():
            gone.discard((session.vhost, session.user))
            gone.discard((session.vhost, ""))
        router.drop_plans(gone)
        counters.drop_vhosts({vhost for vhost, user in gone if not user})
