"""What release 1.2.0 lost or refused under its defaults, planted again. Each is found by one part of the swarm."""

from collections.abc import Generator
from dataclasses import replace
from typing import Any

import pytest

from cluster.repair import start
from cluster.replication import outages
from node.broker.queue_arguments import Settings
from node.broker.queues.mqtt.retained import Date
from node.broker.queues.state import poison
from node.broker.queues.state.dedup import DedupWindow
from node.protocols.mqtt import records
from node.protocols.mqtt.options import MqttOptions
from node.protocols.mqtt.session.delivery import consumer, fan_out
from node.protocols.mqtt.session.service import MqttService
from node.protocols.stomp.session import channel as stomp_channel
from node.session.channels.channel import ChannelEvent, ClientChannel, Settle
from node.session.channels.consumer_arguments import ConsumerArguments
from node.session.frontend import Frontend
from node.session.publishing import digests
from node.session.topology import declare, lookup
from tests.sim.mutants.members import found_as

Patch = pytest.MonkeyPatch


@found_as("lost")
def the_id_alone_makes_a_duplicate(patch: Patch) -> None:
    patch.setattr(digests, "content_of", lambda dedup_id, *_: b"content of " + dedup_id)


@found_as("lost")
def a_unique_job_keeps_out_its_own_retry(patch: Patch) -> None:
    patch.setattr(Settings, "frees_ids_at_delivery", property(lambda _: False))


@found_as("lost")
def a_dead_letter_waits_only_on_request(patch: Patch) -> None:
    patch.setattr(Settings, "keeps_dead_letters", property(lambda each: each.keeps_every_dead_letter))


@found_as("unasked exit")
def downtime_counts_as_disuse(patch: Patch) -> None:
    patch.setattr(outages, "OUTAGE_MS_MIN", 1 << 60)


@found_as("ack overtakes publish")
def an_ack_overtakes_a_publish_that_waits(patch: Patch) -> None:
    original = ClientChannel.handle

    def handle(channel: ClientChannel, event: ChannelEvent) -> None:
        if type(event) is Settle and channel.script is not None and channel.method is None:
            channel.settle(event)
        else:
            original(channel, event)

    patch.setattr(ClientChannel, "handle", handle)


@found_as("locked out")
def a_dead_node_keeps_the_name_of_an_exclusive_queue(patch: Patch) -> None:
    def wait_for_nothing(*_: object) -> Generator[None, Any, bool]:
        yield from ()
        return False

    for module in (declare, lookup):
        patch.setattr(module, "outlast_dead_owner", wait_for_nothing)


@found_as(("unasked exit", "lost", "gap"))
def a_session_has_a_cap_that_nobody_has_set(patch: Patch) -> None:
    """The cap is as small as the backlogs of a run."""
    original = MqttService.__init__

    def init(service: MqttService, options: MqttOptions, frontend: Frontend) -> None:
        original(service, replace(options, session_messages_max=2), frontend)

    patch.setattr(MqttService, "__init__", init)


@found_as("wrong QoS")
def a_transient_message_goes_at_qos_0(patch: Patch) -> None:
    for module in (consumer, fan_out):
        patch.setattr(module, "unpack_records", records.unpack_stored)


@found_as("receipt for no queue")
def a_send_needs_no_queue(patch: Patch) -> None:
    patch.setattr(stomp_channel, "require_queue", lambda *_: ())


@found_as("read as a stream")
def a_queue_ignores_the_arguments_of_a_stream(patch: Patch) -> None:
    patch.setattr(ConsumerArguments, "refuse_reading", lambda *_: None)


@found_as("blocked by poison")
def a_poison_message_keeps_its_place(patch: Patch) -> None:
    patch.setattr(poison, "lets_others_pass", lambda _: False)


@found_as("poison overtaken")
def a_poison_message_lets_others_pass_under_a_delivery_limit(patch: Patch) -> None:
    patch.setattr(poison, "lets_others_pass", lambda settings: settings.type == "quorum")


@found_as(("duplicate without redelivered", "stored twice"))
def a_displaced_id_is_forgotten_at_once(patch: Patch) -> None:
    patch.setattr(DedupWindow, "expect", lambda *_: None)


@found_as("late will")
def a_will_replaces_a_newer_retained_message(patch: Patch) -> None:
    patch.setattr(Date, "is_newer_than", lambda *_: False)


@found_as("only replica emptied")
def every_other_node_counts_as_a_peer(patch: Patch) -> None:
    patch.setattr(start, "count_peers", lambda roster, *_: len(roster.node_names) - 1)


MUTANTS: dict[str, list[tuple[Any, int]]] = {
    "shared ids": [(the_id_alone_makes_a_duplicate, 1)],
    "unique jobs": [(a_unique_job_keeps_out_its_own_retry, 2)],
    "missing targets": [(a_dead_letter_waits_only_on_request, 1)],
    "full targets": [(a_dead_letter_waits_only_on_request, 2)],
    "long stops": [(downtime_counts_as_disuse, 2)],
    "no confirms": [(an_ack_overtakes_a_publish_that_waits, 1)],
    "owned queues": [(a_dead_node_keeps_the_name_of_an_exclusive_queue, 7)],
    "MQTT": [(a_session_has_a_cap_that_nobody_has_set, 1), (a_transient_message_goes_at_qos_0, 7)],
    "STOMP, mistaken clients": [(a_send_needs_no_queue, 1)],
    "AMQP 0-9-1, mistaken clients": [(a_queue_ignores_the_arguments_of_a_stream, 1)],
    "delivery limit, poison messages": [(a_poison_message_keeps_its_place, 1)],
    "delivery limit, poison messages, policies": [
        (a_poison_message_lets_others_pass_under_a_delivery_limit, 1)
    ],
    "deduplication, many ids": [(a_displaced_id_is_forgotten_at_once, 1)],
    "MQTT, late wills": [(a_will_replaces_a_newer_retained_message, 1)],
    "other replicas": [(every_other_node_counts_as_a_peer, 3)],
}
"""By the features that they need, each with a seed that notices it."""
