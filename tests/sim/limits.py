"""Swarm testing: every seed runs with its own mixture of small bounds and of faults.

A bound that is never reached hides what lies behind it, so most bounds are drawn from very small to the
product's own. They are module constants there: a run sets them and puts them back.
"""

import functools
import random
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import cluster.membership.leader_balancer
import cluster.membership.manager
import cluster.membership.reconfiguration
import cluster.membership.roster_requests
import cluster.multiraft.group_runner
import cluster.multiraft.host
import cluster.raft.lazy_followers
import cluster.raft.log
import cluster.repair.consistency_check
import cluster.repair.snapshot
import cluster.repair.snapshot_senders
import cluster.replication.compactor
import cluster.replication.group
import cluster.replication.intake
import cluster.replication.origin
import cluster.replication.outbox
import cluster.replication.read_barriers
import cluster.replication.transient_group
import node.broker.queues.checkpoint.layout
import node.broker.queues.commands
import node.broker.queues.engine
import node.broker.queues.state.consumer
import node.relay.endpoint
import node.relay.frames
import node.relay.record_cache
import node.session.delivery.consumer
import node.session.delivery.fanouts
import node.session.delivery.locator
import node.session.delivery.read_ahead
import node.session.flow_control.consumer_lag
import node.session.publishing.fanout_window
import node.session.publishing.route_cache
import node.session.publishing.router
from cluster.raft.core import RaftOptions
from node.broker.queues.ordering import fair_order
from node.broker.queues.state import returned, sorted_records
from node.protocols.mqtt.options import MqttOptions
from node.session.forwarding import dead_letter_windows
from node.session.topology import request_batcher

CONSTANTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.replication.compactor, "CHECKPOINT_ENTRIES", (1, 3, 10, 40, 20_000)),
    (cluster.replication.compactor, "TRIMS_MAX", (1, 5, 512)),
    (cluster.replication.read_barriers, "BARRIER_RETRY_MS", (100, 500)),
    (cluster.replication.origin, "BATCH_BYTES_MAX", (200, 2_000, 256 * 1024)),
    (cluster.replication.origin, "PIPELINED_BATCH_BYTES_MIN", (0, 200, 16 * 1024)),
    (cluster.replication.origin, "TURNS_IN_FLIGHT_MAX", (1, 2, 6)),
    (cluster.replication.origin, "UNAPPLIED_BYTES_MAX", (500, 8 << 20)),
    (cluster.multiraft.group_runner, "RESEND_MS", (100, 400, 1_000)),
    (cluster.membership.leader_balancer, "PEER_STABLE_MS", (100, 500, 5_000)),
    (cluster.membership.leader_balancer, "TRANSFER_BACKOFF_MS", (5_000, 30_000)),
    (cluster.multiraft.host, "TASK_PERIOD_TICKS", (1, 3, 10)),
    (cluster.replication.transient_group, "RESEND_MS", (100, 1_000)),
    (cluster.repair.snapshot, "PART_BYTES_MAX", (1, 300, 1 << 20)),
    (cluster.repair.snapshot, "PARTS_IN_FLIGHT_MAX", (1, 4)),
    (cluster.repair.snapshot_senders, "STALLED_MS_MAX", (300, 10_000)),
    (cluster.repair.snapshot_senders, "NO_PROGRESS_GRACE_MS", (500, 3_000)),
    (cluster.repair.snapshot_senders, "SENDERS_MAX", (1, 2)),
    (cluster.raft.log, "TAIL_BYTES_MAX", (0, 300, 4 << 20)),
    (node.broker.queues.commands, "NO_ACK_WINDOW", (1, 10, 2_000)),
    (node.broker.queues.engine, "ASSIGN_SLICES_MAX", (1, 4, 8_192)),
    (node.broker.queues.state.consumer, "HELD_SHIFT", (1, 3, 10)),
    (node.broker.queues.checkpoint.layout, "CHUNK_SHIFT", (1, 3, 8)),
    (node.broker.queues.read_ahead, "READ_AHEAD_MAX", (1, 5, 2_000)),
    (node.session.publishing.route_cache, "PLANS_MAX", (1, 16_384)),
    (node.session.delivery.locator, "CACHED_RUNS_MAX", (1, 1024)),
    (cluster.replication.compactor, "IDLE_CHECKPOINT_BYTES_MIN", (1, 300, 256 * 1024)),
    (cluster.replication.group, "IDLE_CHECK_TICKS", (1, 10)),
    (cluster.raft.lazy_followers, "LAZY_BYTES_MAX", (0, 300, 64 << 10)),
    (cluster.raft.lazy_followers, "COMMIT_MS_MAX", (0, 10, 300)),
)

COMPARISONS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.repair.consistency_check, "COMPARE_MS", (50, 500, 3_000)),
    (cluster.repair.consistency_check, "PART_INTERVAL_MS", (0, 100)),
    (cluster.repair.consistency_check, "FIRST_CHECK_DELAY_MS", (0, 300)),
    (cluster.repair.consistency_check, "PART_SIZE", (1, 5, 500)),
)
"""How often, and in which parts, replicas compare their states. Never as in the product: no run is long enough."""

PACES: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (node.session.delivery.read_ahead, "AGE_MS_MAX", (50, 700)),
    (node.session.delivery.read_ahead, "SLOW_MESSAGE_MS", (200, 10_000)),
    (node.session.flow_control.consumer_lag, "FAST_ACKS_PER_S", (1, 1, 1_000)),
    (node.session.flow_control.consumer_lag, "FREE_CONFIRMS_PER_S", (10, 4_000)),
    (node.session.flow_control.consumer_lag, "FREE_UNCONFIRMED_PER_S", (10, 20_000)),
    (node.broker.queues.read_ahead, "FAST_CONSUMER_READ_AHEAD", (1, 1, 32)),
)
"""What counts as fast. Simulated clients are so slow that the product's values would leave most rules unused."""

RELAY: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.replication.outbox, "ENTRIES_MAX", (3, 30, 50_000, 50_000)),
    (node.relay.frames, "DATA_BYTES_MAX", (1, 300, 1 << 20)),
    (node.relay.endpoint, "FETCH_SPANS_MAX", (1, 3, 1_024)),
    (node.relay.endpoint, "FETCH_RETRY_MS", (50, 500)),
    (node.relay.record_cache, "BYTES_MAX", (1, 3_000, 32 << 20)),
    (node.relay.record_cache, "AGE_MS_MAX", (20, 2_000)),
)
"""Small ones make gateways fetch, and lose their place."""

BUDGETS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.replication.compactor, "SWEPT_ROWS_MAX", (2, 64, 64)),
    (cluster.repair.snapshot, "PART_INDEXES_MAX", (3, 1_024, 1_024)),
)
"""Of work that grows with the stored entries."""

FANOUTS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (node.session.delivery.fanouts, "TURN_WRITES_MAX", (1, 3, 64)),
    (node.session.delivery.fanouts, "PAUSE_CONSUMERS_MIN", (2, 256)),
    (node.session.delivery.fanouts, "WAITING_SLICES_MAX", (2, 256)),
    (node.session.publishing.router, "WIDE_PLAN_QUEUES_MIN", (8, 8, 256)),
    (node.session.publishing.router, "CREATIONS_PER_TURN_MAX", (8, 2_048)),
    (node.session.publishing.router, "QUEUES_PER_STEP", (16, 16_384)),
    (node.session.publishing.route_cache, "COSTLY_RUN_BYTES_MIN", (256, 256, 2_048)),
    (node.session.publishing.fanout_window, "PIECE_BYTES_MAX", (1, 4_096, 2 << 20)),
)
"""Small ones make a few dozen queues a wide fanout."""

PACKING: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (returned, "BLOCK_RUNS", (1, 4, 256)),
    (sorted_records, "PAGE_RECORDS", (2, 256)),
    (sorted_records, "DICT_ITEMS_MAX", (0, 1_024)),
    (fair_order, "RANKED_KEYS_MAX", (0, 2, 1_024)),
)
"""Small ones pack a few returned messages like a backlog."""

LAGS: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.replication.compactor, "FOLLOWER_LAG_BYTES_MAX", (0, 0, 5_000, 256 << 20)),
)
"""Small ones send snapshots to followers that serve clients. The largest is the product's."""

MEMBERSHIP: tuple[tuple[Any, str, tuple[int, ...]], ...] = (
    (cluster.membership.manager, "CONTROL_LOOP_TICKS", (1, 1, 3, 10)),
    (cluster.membership.reconfiguration, "TRANSFER_BACKOFF_MS", (200, 1_000)),
    (cluster.membership.roster_requests, "RESEND_MS", (100, 500)),
    (cluster.membership.leader_balancer, "PEER_STABLE_MS", (100, 500)),
    (cluster.membership.leader_balancer, "TRANSFER_BACKOFF_MS", (1_500,)),
)
"""Of runs that change members. With the product's backoffs, most of a run would be spent waiting for them."""

RAFT: dict[str, tuple[int, ...]] = {
    "message_bytes_max": (1, 500, 1 << 20),
    "inflight_max": (1, 3, 256),
    "inflight_bytes_max": (1, 1_000, 16 << 20),
    "uncommitted_bytes_max": (2_000, 20_000, 64 << 20),
    "applying_bytes_max": (1, 2_000, 4 << 20),
}

FAULTS: dict[str, int] = {
    "crash": 4,
    "crash_mid_turn": 3,
    "crash_all": 1,
    "sync_fails": 2,
    "stall": 2,
    "copy_disk": 2,
    "lose_disk": 1,
    "old_disk": 2,
    "pause": 3,
    "clock_jump": 2,
    "lossy_link": 3,
    "slow_link": 2,
    "small_frames_only": 1,
    "cut_one_way": 3,
    "cut_off": 2,
    "break_link": 3,
    "transfer": 3,
    "campaign": 1,
    "snapshot": 3,
    "client_drops": 3,
    "client_is_slow": 2,
}
"""Kinds of faults (methods of `Faults`) and how often each comes, relative to the others."""
PARTIAL_FAULTS: dict[str, int] = {"cut_link": 2, "refuse_link": 1, "low_on_disk": 1}
"""More of them, which a seed draws apart."""


@dataclass(slots=True)
class Limits:
    """What a seed runs with. Times in milliseconds, sizes in bytes."""

    constants: list[tuple[Any, str, int]] = field(default_factory=list)
    raft: dict[str, int] = field(default_factory=dict)
    faults: dict[str, int] = field(default_factory=dict)
    fault_ms: int = 100
    relay_trouble: int = 0
    pause_chances: tuple[float, ...] = (
        0,
    )  # that a step spends the budget of its turn; each process draws one
    actor_ms: int = 20
    election_ticks: int = 10
    heartbeat_ticks: int = 2
    silent_ms_max: int = 5_000
    dead_node_ms: int = 600_000
    run_bytes_max: int = 256 * 1024
    frame_max: int = 131_072
    output_bytes_max: int = 1 << 20
    connection_bytes_max: int = 8 << 20
    request_timeout_ms: int = 10_000
    mqtt: MqttOptions = field(default_factory=MqttOptions)

    @classmethod
    def drawn(cls, rng: random.Random) -> Limits:
        """The mixture of a seed."""
        limits = cls()
        for module, name, values in CONSTANTS:
            # A third of them as in the product: small bounds at once everywhere would hide each other.
            own = vars(module)[name]
            limits.constants.append((module, name, own if rng.random() < 0.33 else rng.choice(values)))
        # In the product's proportion to a batch, or dead letters would hold up a shard for seconds.
        batch_bytes = next(value for _, name, value in limits.constants if name == "BATCH_BYTES_MAX")
        batches = dead_letter_windows.WINDOW_BYTES // cluster.replication.origin.BATCH_BYTES_MAX
        limits.constants.append((dead_letter_windows, "WINDOW_BYTES", batches * batch_bytes))
        # By a chance of their own: which faults and features a seed has does not depend on them.
        apart = random.Random(str(rng.getstate()[1][:4]))
        limits.constants += [
            (owner, name, apart.choice(values)) for owner, name, values in COMPARISONS + PACES
        ]
        limits.raft = {name: rng.choice(values) for name, values in RAFT.items()}
        limits.faults = {
            name: weight * rng.choice((0, 1, 1, 3)) for name, weight in FAULTS.items() if rng.random() < 0.6
        }
        limits.faults |= {
            name: weight * apart.choice((0, 0, 1, 3)) for name, weight in PARTIAL_FAULTS.items()
        }
        limits.constants += [(owner, name, apart.choice(values)) for owner, name, values in RELAY]
        limits.relay_trouble = apart.choice((0, 10, 40))
        limits.constants.append((cluster.replication.intake, "QUEUED_BYTES_MAX", apart.choice((1, 16 << 20))))
        limits.constants += [(owner, name, apart.choice(values)) for owner, name, values in BUDGETS]
        crowds = random.Random(str(rng.getstate()[1][:5]))
        limits.constants += [
            (
                request_batcher,
                "BATCHING_REQUESTS_MIN",
                crowds.choice((1, 2, request_batcher.BATCHING_REQUESTS_MIN)),
            ),
            (request_batcher, "BATCH_REQUESTS_MAX", crowds.choice((2, request_batcher.BATCH_REQUESTS_MAX))),
        ]
        limits.constants += [
            (owner, name, apart.choice(values)) for owner, name, values in FANOUTS + PACKING + LAGS
        ]
        limits.fault_ms = rng.choice((10, 30, 80))
        limits.actor_ms = rng.choice((10, 30, 80))
        limits.election_ticks = rng.choice((3, 5, 10))
        limits.heartbeat_ticks = 1 if limits.election_ticks < 5 else rng.choice((1, 2))
        limits.frame_max = rng.choice((4_096, 131_072))
        limits.silent_ms_max = rng.choice((400, 1_000, 5_000))
        limits.run_bytes_max = rng.choice((1, 300, 256 * 1024))
        limits.output_bytes_max = rng.choice((1, 500, 1 << 20))
        limits.connection_bytes_max = rng.choice((400, 5_000, 8 << 20))
        limits.request_timeout_ms = rng.choice((2_000, 10_000))
        return limits

    def draw_membership(self, rng: random.Random, *, is_calm: bool) -> None:
        """A change of members takes seconds, so clients and faults come at a slower pace."""
        self.constants += [(module, name, rng.choice(values)) for module, name, values in MEMBERSHIP]
        if is_calm:  # a tiny log sends snapshots to healthy followers, which ends their sessions
            spared = (cluster.replication.compactor, cluster.replication.outbox)
            self.constants = [each for each in self.constants if each[0] not in spared]
        dead_node_ms = rng.choice(
            (0, 100, 100, None)
        )  # None: longer than the grace period, as in the product
        self.silent_ms_max = rng.choice((400, 1_000))
        self.dead_node_ms = self.silent_ms_max + 100 if dead_node_ms is None else dead_node_ms
        self.fault_ms = rng.choice((60, 150, 400))
        self.actor_ms = rng.choice((80, 200))

    def allow_lags(self) -> None:
        """Within `applied`: a bound below the lag of a healthy follower is a fault, and ends with the others."""
        for module, name, values in LAGS:
            if any(each[:2] == (module, name) for each in self.constants):
                setattr(module, name, max(values))

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Set the product's constants for the time of a run."""
        before = [(module, name, vars(module)[name]) for module, name, _ in self.constants]
        options = vars(cluster.multiraft.host)["RaftOptions"]
        for module, name, value in self.constants:
            setattr(module, name, value)
        setattr(cluster.multiraft.host, "RaftOptions", functools.partial(RaftOptions, **self.raft))  # noqa: B010 - a class there
        try:
            yield
        finally:
            setattr(cluster.multiraft.host, "RaftOptions", options)  # noqa: B010 - as above
            for module, name, value in before:
                setattr(module, name, value)
