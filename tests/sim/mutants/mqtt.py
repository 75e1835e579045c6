"""Planted bugs in MQTT. Each counts only if the check that it is planted for finds it."""

from types import SimpleNamespace

import pytest

from cluster.types import transient_group_of
from node.broker.queues import commands
from node.broker.queues.commands import CommandKind
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt import deliveries, handlers, lifecycle
from node.broker.queues.state.inbox import Inbox
from node.protocols.mqtt.session.delivery import outbound, session_consumer
from node.protocols.mqtt.session.delivery.fan_out import FanOut
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.delivery.session_consumer import SessionConsumer
from node.protocols.mqtt.session.publishing import wills
from node.protocols.mqtt.session.publishing.publisher import Publishing
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.routing_barrier import RoutingBarrier
from node.protocols.mqtt.session.service import MqttService, QueueExpiry
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.delivery.succession import Successions
from node.session.frontend import Frontend
from node.session.pending_requests import PendingRequests
from node.session.publishing.bundle import Bundle
from node.session.publishing.shared_runs import SharedRuns
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch
MISSED = ("lost", "gap")


def _run_without_waiting(_requests, script, *args, **_owner):
    list(script(SimpleNamespace(request=lambda _group: 0), *args))


@found_as(MISSED)
def pubcomp_comes_before_the_number_is_forgotten(patch: Patch) -> None:
    release = Publishing.release

    def release_early(self, packet_ids):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(PendingRequests, "run", _run_without_waiting)
            release(self, packet_ids)

    patch.setattr(Publishing, "release", release_early)


@found_as("PUBLISH after PUBREL")
def pubrel_comes_before_the_commit(patch: Patch) -> None:
    acknowledged = Outbound.acknowledged

    def acknowledged_early(self, acks):
        with pytest.MonkeyPatch.context() as inner:
            if acks.kind is PacketType.PUBREC:
                inner.setattr(PendingRequests, "run", _run_without_waiting)
            acknowledged(self, acks)

    patch.setattr(Outbound, "acknowledged", acknowledged_early)


@found_as(("twice", "packet id in use"))
def a_repeated_delivery_gets_a_new_packet_id(patch: Patch) -> None:
    write = SessionConsumer.write

    def write_with_new_ids(self, *arguments):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(
                session_consumer,
                "derive_packet_ids",
                lambda _first, count, _kind: self.session.outbound.new_packet_ids(count),
            )
            write(self, *arguments)

    patch.setattr(SessionConsumer, "write", write_with_new_ids)


@found_as("Receive Maximum exceeded")
def a_released_delivery_takes_no_credit(patch: Patch) -> None:
    def credit(self):
        return self.window - sum(stage <= outbound.Stage.PUBREC for stage in self.stages.values())

    patch.setattr(Outbound, "credit", property(credit))


@found_as("twice")
def the_inbox_takes_a_number_again(patch: Patch) -> None:
    receive = Inbox.receive
    patch.setattr(
        Inbox, "receive", lambda self, uids, data, offset, _: receive(self, uids, data, offset, None)
    )


@found_as("twice")
def a_will_is_sent_without_its_number(patch: Patch) -> None:
    enqueue_with = commands.enqueue_with

    def enqueue_unnumbered(request_id, targets, count, packed, options):
        if options.source_uid & wills.WILL_SOURCE_BITS == wills.WILL_SOURCE_BITS:
            options = options._replace(source_uid=0, source_low=0, source_seq=0)
        return enqueue_with(request_id, targets, count, packed, options)

    patch.setattr(commands, "enqueue_with", enqueue_unnumbered)


@found_as("will lost")
def the_death_of_a_node_sends_no_wills(patch: Patch) -> None:
    origin_gone = lifecycle.origin_gone

    def without_wills(state, node, now):
        for session in state.sessions.by_node.get(node, {}).values():
            session.will = b""
        return origin_gone(state, node, now)

    patch.setattr(lifecycle, "origin_gone", without_wills)


@found_as("cancelled will is sent")
def a_takeover_ignores_the_delay_of_the_will(patch: Patch) -> None:
    disconnect = lifecycle.disconnect

    def disconnect_without_delay(state, session, now, **options):
        session.will_delay_s = 0
        disconnect(state, session, now, **options)

    patch.setattr(lifecycle, "disconnect", disconnect_without_delay)


@found_as("will after birth")
def connack_does_not_wait_for_the_old_will(patch: Patch) -> None:
    opened = handlers.SessionOpened
    patch.setattr(handlers, "SessionOpened", lambda *fields, **_: opened(*fields, has_will_pending=False))


@found_as(MISSED)
def suback_comes_before_the_peers_know(patch: Patch) -> None:
    init = MqttService.__init__

    def init_without_peers(service, *arguments):
        init(service, *arguments)
        node = service.node
        own = transient_group_of(node.node_id)
        service.interest.await_peers = lambda script: script.ask(own, commands.sync_point)

    patch.setattr(MqttService, "__init__", init_without_peers)


@found_as((*MISSED, "stale retained value", "retained value"))
def a_retained_message_is_routed_before_it_is_stored(patch: Patch) -> None:
    publish = Publishing.publish

    def route_and_store(self, batch):
        session = self.session
        retained = [(run.header, run.payloads[-1]) for run in batch.runs if run.header.retain]
        batch.has_retained = False
        yield from publish(self, batch)
        if retained:
            yield from session.script.sleep(0)
            command = store_command(session.service, 0, session.vhost, retained)
            session.node.submit(session.service.shard_of(session.vhost), command)

    patch.setattr(Publishing, "publish", route_and_store)


@found_as(("stale retained value", "retained value"))
def a_copy_follows_a_newer_value(patch: Patch) -> None:
    patch.setattr(SessionConsumer, "expect_retained_copies", lambda _consumer, _count, _read_after: None)


@found_as("older value")
def a_stored_value_does_not_wait_for_its_predecessors(patch: Patch) -> None:
    patch.setattr(RoutingBarrier, "await_arrival", lambda *_: ())


def an_old_connection_may_still_change_its_session(patch: Patch) -> None:
    """It ends the connection of the new owner, which then shows in many ways."""

    def end_any_connection(state, meta, data, body, end):
        owner = mqtt_commands.decode_end_connection(data, body, end)[0]
        handlers.end_connection(state, meta, data, body, end)
        session = state.sessions.by_uid.get(owner.session)
        if session is not None and session.node:
            lifecycle.disconnect(state, session, meta.ts)

    patch.setitem(handlers.HANDLERS, CommandKind.END_CONNECTION, end_any_connection)
    patch.setattr(Successions, "must_wait", lambda *_: False)  # as at the deadline


@found_as(("cancelled will is sent", "out of order", "retained value"))
def a_takeover_does_not_wait_for_the_old_connection(patch: Patch) -> None:
    open_session = mqtt_commands.open_session
    patch.setattr(
        mqtt_commands,
        "open_session",
        lambda *fields, **options: open_session(*fields, **options | {"in_turn": False}),
    )


@found_as(("out of order", "retained value"))
def a_connection_ends_before_its_messages_are_stored(patch: Patch) -> None:
    patch.setattr(Publishing, "awaited_groups", lambda _publishing: [])


@found_as("lost")
def a_session_ends_with_its_socket_during_the_login(patch: Patch) -> None:
    patch.setattr(Frontend, "hang_up", lambda _frontend, _conn: False)


@found_as("two owners")
def a_takeover_leaves_the_old_connection_open(patch: Patch) -> None:
    leave = MqttSession.leave

    def stay(session, refusal):
        if refusal.reason is not Reason.SESSION_TAKEN_OVER:
            leave(session, refusal)

    patch.setattr(MqttSession, "leave", stay)
    patch.setattr(Successions, "must_wait", lambda *_: False)


@found_as(("twice", "packet id in use", "PUBLISH after PUBREL"))
def inherited_deliveries_count_as_unsent(patch: Patch) -> None:
    detach = deliveries.detach

    def detach_all(engine, session, first_unsent, now):
        if first_unsent:
            first_unsent = session.first_new_id = 1
        return detach(engine, session, first_unsent, now)

    patch.setattr(deliveries, "detach", detach_all)


@found_as("left over")
def the_queue_of_a_share_outlives_its_members(patch: Patch) -> None:
    patch.setattr(QueueExpiry, "suspect", lambda _expiry, _uid: None)


@found_as("unexpected")
def a_run_has_only_the_topic_of_its_header(patch: Patch) -> None:
    write = Outbound.write
    patch.setattr(Outbound, "write", lambda self, *arguments, **how: write(self, *arguments[:4], **how))


@found_as(MISSED)
def a_permit_acknowledges_what_it_has_not_gathered(patch: Patch) -> None:
    """Only a permit names no matches."""
    gather = FanOut.gather
    patch.setattr(FanOut, "gather", lambda self, *arguments: gather(self, *arguments) or len(arguments) == 5)


@found_as(MISSED)
def a_shared_run_keeps_only_its_first_bundle(patch: Patch) -> None:
    try_join = SharedRuns.try_join

    def join_nothing(self, bundle, receipt):
        return try_join(self, Bundle(bundle.plan) if self.groups else bundle, receipt)

    patch.setattr(SharedRuns, "try_join", join_nothing)


MUTANTS = [
    (a_repeated_delivery_gets_a_new_packet_id, 3),
    (pubrel_comes_before_the_commit, 6),
    (a_released_delivery_takes_no_credit, 1),
    (a_takeover_ignores_the_delay_of_the_will, 6),
    (connack_does_not_wait_for_the_old_will, 3),
    (a_retained_message_is_routed_before_it_is_stored, 4),
    (an_old_connection_may_still_change_its_session, 3),
    (a_takeover_leaves_the_old_connection_open, 1),
    (inherited_deliveries_count_as_unsent, 3),
    (the_queue_of_a_share_outlives_its_members, 1),
    (a_takeover_does_not_wait_for_the_old_connection, 8),
    (a_session_ends_with_its_socket_during_the_login, 84),
]
"""Each with a seed that notices it."""

SUCCESSION_MUTANTS = [(a_connection_ends_before_its_messages_are_stored, 1)]

REUSED_ID_MUTANTS = [(pubcomp_comes_before_the_number_is_forgotten, 1)]

LATE_COPY_MUTANTS = [(a_copy_follows_a_newer_value, 10)]

LATE_VALUE_MUTANTS = [(a_stored_value_does_not_wait_for_its_predecessors, 5)]

METER_MUTANTS = [
    (a_run_has_only_the_topic_of_its_header, 1),
    (a_permit_acknowledges_what_it_has_not_gathered, 1),
    (a_shared_run_keeps_only_its_first_bundle, 1),
]

WILL_MUTANTS = [(a_will_is_sent_without_its_number, 5), (the_death_of_a_node_sends_no_wills, 1)]

REPEAT_MUTANTS = [(the_inbox_takes_a_number_again, 1)]

LATE_FILTER_MUTANTS = [(suback_comes_before_the_peers_know, 2)]
