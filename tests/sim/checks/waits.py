"""Every wait has somebody who asked for it, or an end: the reasons to hold a publisher, a channel or a socket.

test_waits.py compares this table with the product's code and with the manual. read_gate.py checks it after each turn.
"""

from collections.abc import Callable, Hashable, Iterable
from typing import NamedTuple

from cluster.cluster_time import TICK_MS
from node.control.exclusive_backlogs import DISK_WAIT_MS_MAX
from node.control.queue_moves import coordinator
from node.limits import LOGIN_TIMEOUT_MS, REQUEST_TIMEOUT_MS
from node.net.handover import OFFER_S_MAX
from node.protocols.mqtt.session import routing_barrier
from node.session.clients.client import ClientSession
from node.session.context import SessionContext
from node.session.flow_control import consumer_lag, copy_limits, input_budget, memory_guard, output_budget
from node.session.flow_control.read_gate import Hold

CLUSTER = ("no_majority", "no_leader", "slow_disk", "starved")
"""The cluster's own work waits for no client. If it does not go on, there is one of these alarms."""
SHORTAGES = ("disk", "memory")

type Waiters = Callable[[SessionContext], Iterable[Hashable]]


class End(NamedTuple):
    """A longest time.

    Args:
        time: in milliseconds, from the product's constants; or the name of the setting that has it.
        kept: finds those who wait now, so that each simulated turn checks the time; or the name of a test of it.
    """

    time: int | str
    kept: Waiters | str


class Wait(NamedTuple):
    """One reason. It needs limits, alarms or ends, unless it `is_own`.

    Args:
        sites: the functions that begin it, as `module:function`. The module is the end of its path.
        limits: those of users, vhosts and queues. None of them is set by default.
        is_own: the client waits only for what it has sent before, or has not read.
    """

    sites: str
    limits: tuple[str, ...] = ()
    alarms: tuple[str, ...] = ()
    ends: tuple[End, ...] = ()
    is_own: bool = False


def _deferred_for_consumers(context: SessionContext) -> Iterable[Hashable]:
    return [(lag, each.number) for lag in context.lag_control._by_uid.values() for each in lag._deferrals]


def _paced_for_copies(context: SessionContext) -> Iterable[Hashable]:
    throttles = [each.throttle for each in context.throttles._waiting.values()]
    return [(id(each), each.resume_ms) for each in throttles if not each.buckets]


WAITS: dict[str, Wait] = {
    "PENDING_BYTES": Wait(
        "backpressure:charge",
        alarms=CLUSTER,
        ends=(End(DISK_WAIT_MS_MAX, "test_publishers_wait_for_a_slow_disk_but_not_for_a_stalled_one"),),
    ),
    "NODE_SHARE": Wait("backpressure:stop_if_over_share", alarms=CLUSTER),
    "ALARM": Wait(
        "backpressure:charge backpressure:_notify_if_blocked persistent:_await_retained_copies"
        " memory_guard:await_alarm_end",
        limits=("max-stored-bytes",),
        alarms=SHORTAGES,
    ),
    "PUBLISH_RATE": Wait("publish_rate_limit:check", limits=("max-publish-rate",)),
    "BACKLOG": Wait("expansion:settle", alarms=CLUSTER),
    "INPUT_BUDGET": Wait(
        "input_budget:_make_wait input_budget:on_timer",
        ends=(
            End(
                2 * input_budget.STALL_TIMEOUT_MS,
                "test_silent_client_is_refused_when_others_wait_for_its_reservation",
            ),
            End(
                input_budget.CHECKS_PER_MESSAGE_MAX * input_budget.STALL_TIMEOUT_MS,
                "test_client_that_would_take_too_long_for_its_message_is_refused",
            ),
        ),
    ),
    "LEASE": Wait(
        "held_input:exchange metadata_sync:await_current receipt:_finish_when_leased",
        alarms=CLUSTER,
        ends=(End("session_grace_ms", "test_node_that_is_cut_off_sends_its_clients_away_and_comes_back"),),
    ),
    "HELD_QUEUE": Wait(
        "backpressure:_block_held_up fanout_window:await_queues", limits=("x-dead-letter-strategy",)
    ),
    "UNREAD_REPLIES": Wait("client:charge_unread_replies", is_own=True),
    "consumer lag": Wait(
        "consumer_lag:apply_backpressure consumer_lag:confirm_or_defer",
        ends=(End(consumer_lag.DEFERRAL_MS_MAX + TICK_MS, _deferred_for_consumers),),
    ),
    "copy": Wait("publish_rate_limit:check", ends=(End(copy_limits.WAIT_MS_MAX, _paced_for_copies),)),
    "measurement": Wait(
        "memory_guard:admit memory_guard:_pause fanout_window:await_room commit:_await_admission",
        alarms=("memory",),
        ends=(
            End(
                memory_guard.UNMEASURED_TICKS * TICK_MS,
                "test_publisher_that_uses_up_the_room_is_not_read_until_that_is_measured",
            ),
        ),
    ),
    "login": Wait(
        "mqtt/session/session:receive connecting:_await_shards",
        ends=(End(LOGIN_TIMEOUT_MS, "test_the_wait_for_connack_is_bounded_and_not_by_the_keep_alive"),),
    ),
    "handover": Wait(
        "handovers:_decide opening:await_handover",
        ends=(End(int(OFFER_S_MAX * 1000), "test_client_stays_if_the_other_process_does_not_answer"),),
    ),
    "link credit": Wait(
        "amqp10/session/publishing:renew_credit",
        limits=("max-stored-bytes", "x-dead-letter-strategy"),
        alarms=SHORTAGES,
    ),
    "moving queue": Wait(
        "moving_queues:await_end fanout_window:await_queues commit:_await_admission consume:get shares:_declare",
        alarms=CLUSTER,
        ends=(
            End(
                coordinator.SLOW_DRAIN_MS_MAX, "test_cutover_waits_for_members_that_stop_one_after_the_other"
            ),
            End(
                coordinator.CLAIM_MS_MAX,
                "test_queue_goes_on_although_a_living_node_never_claims_its_consumer",
            ),
        ),
    ),
    "predecessor": Wait(
        "succession:pause takeover:open_in_turn takeover:hand_over_session",
        ends=(
            End(REQUEST_TIMEOUT_MS, "test_consumer_begins_although_the_other_node_lives_and_never_answers"),
        ),
    ),
    "silent owner": Wait(
        "lookup:outlast_dead_owner lookup:_probe_owner",
        ends=(End("session_grace_ms", "test_declaration_is_refused_when_a_silent_owner_is_heard_again"),),
    ),
    "unread output": Wait(
        "consume:_await_output_budget",
        ends=(
            End(
                output_budget.STALL_TIMEOUT_MS,
                "test_client_that_reads_nothing_is_cut_off_when_memory_is_short",
            ),
        ),
    ),
    "retained messages": Wait(
        "routing_barrier:await_arrival routing_barrier:_ask routing_barrier:_answer",
        ends=(End(routing_barrier.WAIT_MS_MAX, "test_a_node_that_does_not_answer_only_delays_them"),),
    ),
    "permission": Wait("", ends=(End("auth_timeout_ms", "test_bad_server_holds_nobody_who_is_in"),)),
    "missing body": Wait("consume:_get_message persistent:_pin_qos", alarms=(*CLUSTER, "damaged_messages")),
    "cluster's work": Wait(
        "fanout_window:wait fan_out:await_pending mqtt/session/publishing/publisher:publish service:read"
        " interest:await_peers persistent:_add_with_queue shares:subscribe",
        alarms=CLUSTER,
    ),
    "own order": Wait(
        "channel:await_confirms channel:_publish_when_current publish_order:_await_bursts work:await_discharge"
        " work:gather publisher:_await_confirms requests:await_passed stale_ids:_exchange",
        is_own=True,
    ),
}
"""By their names in the manual. Those in capitals are members of `Hold`."""
PACED = ("consumer lag", "measurement", "login", "handover")
"""The reasons that share `Hold.PACING`."""
OF_THE_NODE = ("forwarding/", "monitoring/", "wills:", "credit_turns:", "share_consumer:", "share_readers:")
"""The scripts of these modules do the node's own work, or make deliveries. No request waits behind them."""

CAUSES: dict[Hold, Callable[[ClientSession], object]] = {
    Hold.PENDING_BYTES: lambda each: 2 * each.pending_bytes >= each.context.pressure._connection_bytes_max,
    Hold.NODE_SHARE: lambda each: (
        2 * each.context.pressure.pending_bytes > each.context.pressure.submitted.bytes_max
    ),
    Hold.ALARM: lambda each: (
        each.context.pressure.shortage or each.vhost in each.context.pressure.full_vhosts
    ),
    Hold.PUBLISH_RATE: lambda each: each.conn in each.context.throttles._waiting,
    Hold.PACING: lambda each: each.pause_count,
    Hold.BACKLOG: lambda each: each.core.has_backlog,
    Hold.INPUT_BUDGET: lambda each: each in each.context.input_budget.waiting.owners,
    Hold.HELD_QUEUE: lambda each: each in each.context.pressure.held_up,
    Hold.UNREAD_REPLIES: lambda each: not each.writable,
    Hold.LEASE: lambda each: not each.node.lease.is_valid,
}
"""Whether the cause of a hold is still there."""
