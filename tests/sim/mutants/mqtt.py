"""Planted bugs in MQTT. Each counts only if the check that it is planted for finds it."""

import pytest

from node.broker.queues.mqtt import deliveries, handlers, lifecycle
from node.broker.queues.mqtt.inbox import Inbox
from node.protocols.mqtt.session import outbound, wills
from node.protocols.mqtt.session.consumer import SessionConsumer
from node.protocols.mqtt.session.interest import Interest
from node.protocols.mqtt.session.outbound import Outbound
from node.protocols.mqtt.session.publishing import Publishing
from node.protocols.mqtt.session.queue_expiry import QueueExpiry
from node.protocols.mqtt.session.service import MqttService
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch
MISSED = ("lost", "gap")


@found_as(("twice", *MISSED))
def pubrec_comes_before_the_number_is_committed(patch: Patch) -> None:
    commit = Publishing._commit_numbers

    def commit_numbers(self, runs):
        yield from self.session.kept_subscriptions.declare_queue()
        script = commit(self, runs)
        for _ in script:
            self.session.requests.drop(self.session.script._request_id)

    patch.setattr(Publishing, "_commit_numbers", commit_numbers)


@found_as(MISSED)
def pubcomp_comes_before_the_number_is_forgotten(patch: Patch) -> None:
    release = Publishing.release

    def release_early(self, packet_ids):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(type(self.session), "request_home", lambda _session, then: then() or 0)
            release(self, packet_ids)

    patch.setattr(Publishing, "release", release_early)


@found_as("PUBLISH after PUBREL")
def pubrel_comes_before_the_commit(patch: Patch) -> None:
    on_pubrec = Outbound._on_pubrec

    def on_pubrec_early(self, packet_ids):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(type(self.session), "request_home", lambda _session, then: then() or 0)
            on_pubrec(self, packet_ids)

    patch.setattr(Outbound, "_on_pubrec", on_pubrec_early)


@found_as(("twice", "packet id in use"))
def a_repeated_delivery_gets_a_new_packet_id(patch: Patch) -> None:
    patch.setattr(SessionConsumer, "_packet_ids", lambda self, _first, count: self._outbound.new_ids(count))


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
def each_leader_numbers_the_wills_by_itself(patch: Patch) -> None:
    route = wills._Batch._route

    def route_as_own(self, will, low):
        with pytest.MonkeyPatch.context() as inner:
            inner.setattr(wills, "SHARD_SOURCE", wills.SHARD_SOURCE | self._service.node.node_id << 32)
            route(self, will, low)

    patch.setattr(wills._Batch, "_route", route_as_own)


@found_as("will lost")
def the_death_of_a_node_sends_no_wills(patch: Patch) -> None:
    origin_gone = lifecycle.origin_gone

    def without_wills(engine, node, now):
        for session in engine.mqtt.sessions.by_node.get(node, {}).values():
            session.will = b""
        origin_gone(engine, node, now)

    patch.setattr(lifecycle, "origin_gone", without_wills)


@found_as("cancelled will is sent")
def a_takeover_ignores_the_delay_of_the_will(patch: Patch) -> None:
    evict = lifecycle.evict

    def evict_at_once(engine, session, now, *, is_deleted):
        session.will_delay_s = 0
        evict(engine, session, now, is_deleted=is_deleted)

    patch.setattr(lifecycle, "evict", evict_at_once)


@found_as("will after birth")
def connack_does_not_wait_for_the_old_will(patch: Patch) -> None:
    opened = handlers.SessionOpened
    patch.setattr(handlers, "SessionOpened", lambda *fields, **_: opened(*fields, has_will_pending=False))


@found_as(MISSED)
def suback_comes_before_the_peers_know(patch: Patch) -> None:
    arrived = Interest._arrived

    def arrived_at_all(self, sent, peer):
        sent.awaited.clear()
        arrived(self, sent, peer)

    patch.setattr(Interest, "_arrived", arrived_at_all)


@found_as((*MISSED, "stale retained value", "retained value"))
def a_retained_message_is_routed_before_it_is_stored(patch: Patch) -> None:
    store, route = Publishing._store_retained, Publishing._route

    def route_and_store(self, batch):
        yield from route(self, batch)
        self.session.service.await_tick(self.session.request(0))
        yield
        yield from store(self, batch.runs)

    patch.setattr(Publishing, "_store_retained", lambda _publishing, _runs: iter(()))
    patch.setattr(Publishing, "_route", route_and_store)


@found_as("stale retained value")
def a_copy_follows_a_newer_value(patch: Patch) -> None:
    is_overtaken = SessionConsumer._is_overtaken
    patch.setattr(SessionConsumer, "_is_overtaken", lambda *arguments: is_overtaken(*arguments) and False)


def an_old_connection_may_still_change_its_session(patch: Patch) -> None:
    """It ends the connection of the new owner, which then shows in many ways."""
    owned = handlers._owned

    def owned_by_any(engine, meta, owner):
        session = engine.mqtt.sessions.by_uid.get(owner.session)
        if session is None or not session.node:
            return owned(engine, meta, owner)
        engine.mqtt.sessions.touch(session)
        return session

    patch.setattr(handlers, "_owned", owned_by_any)


@found_as("two owners")
def a_takeover_leaves_the_old_connection_open(patch: Patch) -> None:
    patch.setattr(MqttService, "_on_taken_over", lambda _service, _effect: None)


@found_as(("twice", "packet id in use", "PUBLISH after PUBREL"))
def inherited_deliveries_count_as_unsent(patch: Patch) -> None:
    undo = deliveries._undo
    patch.setattr(
        deliveries, "_undo", lambda engine, consumer, queue, _, now: undo(engine, consumer, queue, 1, now)
    )


@found_as("left over")
def the_queue_of_a_share_outlives_its_members(patch: Patch) -> None:
    patch.setattr(QueueExpiry, "suspect", lambda _expiry, _uid: None)


MUTANTS = [
    (a_repeated_delivery_gets_a_new_packet_id, 9),
    (pubrec_comes_before_the_number_is_committed, 25),
    (pubcomp_comes_before_the_number_is_forgotten, 17),
    (pubrel_comes_before_the_commit, 9),
    (a_released_delivery_takes_no_credit, 7),
    (the_inbox_takes_a_number_again, 7),
    (each_leader_numbers_the_wills_by_itself, 13),
    (the_death_of_a_node_sends_no_wills, 1),
    (a_takeover_ignores_the_delay_of_the_will, 3),
    (connack_does_not_wait_for_the_old_will, 1),
    (suback_comes_before_the_peers_know, 85),
    (a_retained_message_is_routed_before_it_is_stored, 3),
    (an_old_connection_may_still_change_its_session, 7),
    (a_takeover_leaves_the_old_connection_open, 7),
    (inherited_deliveries_count_as_unsent, 33),
    (the_queue_of_a_share_outlives_its_members, 1),
]
"""Each with a seed that notices it."""

SLOW_LINK_MUTANTS = [
    (a_copy_follows_a_newer_value, 19),
]
