"""Every feature across a change of leader: declare and publish, SIGKILL the leader of each shard, verify.

A test is a generator. What stands before its `yield` is done for all tests first, through the node that is killed next,
or by consumers on a node that stays; then the leaders of all shards are killed, one after the other; then each test
verifies, through another node. So all features share the kills, and one that is hurt by another is seen as well.
"""

import asyncio
import calendar
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pika
import pika.exceptions
import pytest

from integration.clients.blocking import Refused, Returned
from integration.harness import Cluster, temporary_directory, wait_for
from integration.helpers.amqp10_client import Amqp10Client
from integration.helpers.failover_scenario import (
    ANSWER_S_MAX,
    SHARDS,
    WAIT_MS,
    Consumer,
    Scenario,
    Steps,
    Transaction,
    across_leaders,
    declare,
    drain,
    refusal_to_publish,
    send,
    take_when_there,
    timed_across_leaders,
)
from node.protocols.amqp10.wire.performatives import Source


@pytest.fixture(scope="module")
def scenario() -> Iterator[Scenario]:
    with (
        temporary_directory() as directory,
        Cluster(directory, settings={"shards": SHARDS}) as cluster,
    ):
        found = Scenario(cluster)
        try:
            found.run()
            yield found
        finally:
            found.close()


# --- publishing ---


@across_leaders
def test_confirmed_messages_are_there_in_order(scenario: Scenario) -> Steps:
    """What was confirmed is in the queue, once, in the order in which it was published."""
    declare(scenario.first, "confirmed")
    send(scenario.first, "confirmed", *[str(i) for i in range(100)])
    yield
    assert drain(scenario.verifier(), "confirmed") == [str(i) for i in range(100)]


@across_leaders
def test_copies_are_there(scenario: Scenario) -> Steps:
    """CC and BCC are further routing keys; BCC is removed before delivery."""
    for name in ("copy.to", "copy.cc", "copy.bcc"):
        declare(scenario.first, name)
    send(scenario.first, "copy.to", "x", headers={"CC": ["copy.cc"], "BCC": ["copy.bcc"]})
    yield
    channel = scenario.verifier()
    for name in ("copy.to", "copy.cc", "copy.bcc"):
        _, _, properties, body = take_when_there(channel, name)
        assert (body, properties.headers) == ("x", {"CC": ["copy.cc"]})


@across_leaders
def test_duplicate_is_known(scenario: Scenario) -> Steps:
    """A publisher that sends again through another node has its message stored once."""
    declare(scenario.first, "dedup")
    send(scenario.first, "dedup", "a", headers={"x-dedup-id": "order-1"})
    yield
    channel = scenario.verifier()
    send(channel, "dedup", "a", headers={"x-dedup-id": "order-1"})
    send(channel, "dedup", "b", headers={"x-dedup-id": "order-2"})
    assert drain(channel, "dedup") == ["a", "b"]


@across_leaders
def test_unique_job_and_id_in_its_window_are_known(scenario: Scenario) -> Steps:
    """The job may come again when it has left the queue, and the id may not."""
    declare(scenario.first, "unique", message_deduplication=True, dedup_window="1h")
    job, once = {"x-deduplication-header": "report"}, {"x-dedup-id": "order-1"}
    send(scenario.first, "unique", "a", headers=job | once)
    yield
    channel = scenario.verifier()
    send(channel, "unique", "b", headers=job)
    assert drain(channel, "unique") == ["a"]
    send(channel, "unique", "a", headers=job | once)
    send(channel, "unique", "d", headers=job)
    assert drain(channel, "unique") == ["d"]


@across_leaders
def test_job_that_was_delivered_can_be_queued_once_more(scenario: Scenario) -> Steps:
    declare(scenario.first, "latest", message_deduplication=True, unique_until="delivered")
    job = {"x-deduplication-header": "report"}
    send(scenario.first, "latest", "a", headers=job)
    scenario.first.basic_reject(scenario.first.basic_get("latest")[0].delivery_tag, requeue=True)
    scenario.first.queue_declare("latest", passive=True)  # its answer follows the requeue
    yield
    channel = scenario.verifier()
    send(channel, "latest", "b", "c", headers=job)
    assert drain(channel, "latest") == ["a", "b"]


@across_leaders
def test_rates_stay_spent(scenario: Scenario) -> Steps:
    """A new leader gives neither the queue nor a key a second burst, and serves the other keys."""
    declare(scenario.first, "rate", delivery_rate="1/h")
    declare(scenario.first, "fair", fair_by="header:tenant", key_delivery_rate="1/h")
    for queue in ("rate", "fair"):
        send(scenario.first, queue, "a", "b", headers={"tenant": "busy"})
        assert drain(scenario.first, queue) == ["a"]
        send(scenario.first, queue, "c", headers={"tenant": "quiet"})
    yield
    channel = scenario.verifier()
    assert (drain(channel, "rate"), drain(channel, "fair")) == ([], ["c"])


@across_leaders
def test_transaction_is_done_or_not(scenario: Scenario) -> Steps:
    """A commit that was answered stays; what was not committed on a node that died is not there."""
    declare(scenario.first, "tx")
    with Transaction(scenario.first_node) as done, Transaction(scenario.kept_node) as open_still:
        done.publish("tx", "committed")
        done.commit()
        done.publish("tx", "lost with its node")
        open_still.publish("tx", "committed later")
        yield
        assert scenario.ready("tx") == 1
        open_still.commit()
    assert drain(scenario.verifier(), "tx") == ["committed", "committed later"]


@across_leaders
def test_mandatory_message_comes_back(scenario: Scenario) -> Steps:
    """Where the binding is deleted on one node, publishes through another go nowhere."""
    channel = scenario.first
    channel.exchange_declare("mandatory", durable=True)
    declare(channel, "mandatory")
    channel.queue_bind("mandatory", "mandatory", "key")
    channel.queue_unbind("mandatory", "mandatory", "key")
    yield
    with pytest.raises(Returned):
        scenario.verifier().basic_publish("mandatory", "key", b"x", mandatory=True)


@across_leaders
def test_user_id_is_checked(scenario: Scenario) -> Steps:
    """A true one is delivered, a false one refused."""
    declare(scenario.first, "user")
    send(scenario.first, "user", "mine", user_id="guest")
    yield
    channel = scenario.verifier()
    assert take_when_there(channel, "user")[2].user_id == "guest"
    refusal = asyncio.run(refusal_to_publish(scenario.victims[-1].url, "user", user_id="somebody"))
    assert "PRECONDITION_FAILED - user_id property set to 'somebody'" in refusal


# --- routing ---


@across_leaders
def test_exchanges_and_bindings_stay(scenario: Scenario) -> Steps:
    """Topic and headers exchanges, and a binding between exchanges, route after it as before."""
    channel = scenario.first
    channel.exchange_declare("routes.topic", "topic", durable=True)
    channel.exchange_declare("routes.headers", "headers", durable=True)
    channel.exchange_bind("routes.headers", "routes.topic", "to.headers.#")
    declare(channel, "routes.a")
    declare(channel, "routes.b")
    channel.queue_bind("routes.a", "routes.topic", "*.a")
    channel.queue_bind("routes.b", "routes.headers", arguments={"x-match": "all", "colour": "red"})
    yield
    after = scenario.verifier()
    after.basic_publish("routes.topic", "any.a", b"1")
    red = pika.BasicProperties(headers={"colour": "red"})
    after.basic_publish("routes.topic", "to.headers", b"2", red)
    after.basic_publish("routes.topic", "to.headers", b"3")
    assert (drain(after, "routes.a"), drain(after, "routes.b")) == (["1"], ["2"])


@across_leaders
def test_alternate_exchange_takes_what_goes_nowhere(scenario: Scenario) -> Steps:
    """Before and after."""
    channel = scenario.first
    channel.exchange_declare("alternate.to", "fanout", durable=True)
    channel.exchange_declare("alternate", durable=True, arguments={"alternate-exchange": "alternate.to"})
    declare(channel, "alternate.rest")
    channel.queue_bind("alternate.rest", "alternate.to")
    channel.basic_publish("alternate", "nowhere", b"before")
    yield
    after = scenario.verifier()
    after.basic_publish("alternate", "nowhere", b"after")
    assert drain(after, "alternate.rest") == ["before", "after"]


# --- what becomes of messages ---


@timed_across_leaders
def test_message_ttl_runs_on(scenario: Scenario) -> Steps:
    """Messages expire at their time, neither earlier nor later, and each is dead-lettered once."""
    declare(
        scenario.first,
        "ttl",
        message_ttl=WAIT_MS,
        dead_letter_exchange="",
        dead_letter_routing_key="ttl.dead",
    )
    declare(scenario.first, "ttl.dead")
    published = time.time()
    send(scenario.first, "ttl", "a", "b")
    yield
    channel = scenario.verifier()
    expires = published + WAIT_MS / 1000
    for body in ("a", "b"):
        _, _, properties, found = take_when_there(channel, "ttl.dead")
        (death,) = properties.headers["x-death"]
        assert (found, death["reason"], death["count"]) == (body, "expired", 1)
        assert calendar.timegm(death["time"].timetuple()) >= int(expires)
    assert (drain(channel, "ttl"), drain(channel, "ttl.dead")) == ([], [])


@timed_across_leaders
def test_expiration_runs_on(scenario: Scenario) -> Steps:
    """A message's own time to live."""
    declare(scenario.first, "expiration")
    published = time.time()
    send(scenario.first, "expiration", "short", expiration=str(WAIT_MS))
    send(scenario.first, "expiration", "long", expiration="3600000")
    yield
    assert wait_for(lambda: scenario.ready("expiration") == 1, ANSWER_S_MAX)
    assert time.time() >= published + WAIT_MS / 1000
    assert drain(scenario.verifier(), "expiration") == ["long"]


@timed_across_leaders
def test_unused_queue_expires(scenario: Scenario) -> Steps:
    """At its time and not before."""
    declared = time.time()
    declare(scenario.first, "expires", expires=WAIT_MS)
    yield
    assert wait_for(lambda: scenario.ready("expires") is None, ANSWER_S_MAX)
    assert time.time() >= declared + WAIT_MS / 1000 - 0.1


@across_leaders
def test_length_limits_drop_the_oldest(scenario: Scenario) -> Steps:
    """Limits of messages and of bytes are exact with what was there before."""
    declare(scenario.first, "length", max_length=3)
    declare(scenario.first, "bytes", max_length_bytes=10)
    send(scenario.first, "length", "1", "2", "3", "4")
    send(scenario.first, "bytes", "11111", "22222")
    yield
    channel = scenario.verifier()
    assert scenario.ready("length") == 3
    send(channel, "length", "5")
    send(channel, "bytes", "33333")
    assert drain(channel, "length") == ["3", "4", "5"]
    assert drain(channel, "bytes") == ["22222", "33333"]


@timed_across_leaders
def test_changed_arguments_stay(scenario: Scenario) -> Steps:
    """What changed while a queue ran holds for messages that were there, and the declaration is what it was."""
    declare(scenario.first, "online", max_length=9)
    send(scenario.first, "online", "a", "b", "c")
    send(scenario.first, "online", "d", expiration="600000")
    scenario.first_node.change_queue("online", {"x-max-length": 3, "x-delivery-limit": 0})
    scenario.first_node.change_queue("online", {"x-message-ttl": WAIT_MS})
    yield
    channel = scenario.verifier()
    declare(channel, "online", max_length=9)
    wait_for(lambda: scenario.ready("online") == 0, ANSWER_S_MAX)
    send(channel, "online", "e", "f", "g", "h")
    channel.basic_nack(channel.basic_get("online")[0].delivery_tag, requeue=True)
    assert drain(channel, "online") == ["g", "h"]


@across_leaders
def test_full_queue_refuses(scenario: Scenario) -> Steps:
    """With reject-publish a publish is nacked; with reject-publish-dlx it is dead-lettered too."""
    declare(scenario.first, "refuse", max_length=2, overflow="reject-publish")
    dead = {"dead_letter_exchange": "", "dead_letter_routing_key": "refuse.dead"}
    declare(scenario.first, "refuse.dlx", max_length=1, overflow="reject-publish-dlx", **dead)
    declare(scenario.first, "refuse.dead")
    send(scenario.first, "refuse", "1", "2")
    send(scenario.first, "refuse.dlx", "1")
    with pytest.raises(Refused):
        send(scenario.first, "refuse", "before")
    yield
    channel = scenario.verifier()
    for queue in ("refuse", "refuse.dlx"):
        with pytest.raises(Refused):
            send(channel, queue, "after")
    assert drain(channel, "refuse") == ["1", "2"]
    assert drain(channel, "refuse.dlx") == ["1"]
    assert take_when_there(channel, "refuse.dead")[3] == "after"


@across_leaders
def test_dead_letter_that_no_queue_takes_waits(scenario: Scenario) -> Steps:
    """At-least-once: it comes as soon as there is a queue for it."""
    dead = {"dead_letter_exchange": "", "dead_letter_routing_key": "waits.dead"}
    declare(scenario.first, "waits", dead_letter_strategy="at-least-once", overflow="reject-publish", **dead)
    send(scenario.first, "waits", "x")
    method, _, _ = scenario.first.basic_get("waits")
    scenario.first.basic_reject(method.delivery_tag, requeue=False)
    yield
    channel = scenario.verifier()
    declare(channel, "waits.dead")
    assert take_when_there(channel, "waits.dead")[3] == "x"
    assert drain(channel, "waits.dead") == []


@timed_across_leaders
def test_cycle_of_dead_letters_ends(scenario: Scenario) -> Steps:
    """A message that expires in both queues of a circle is dropped when it has been round."""
    for here, there in (("cycle.a", "cycle.b"), ("cycle.b", "cycle.a")):
        dead = {"dead_letter_exchange": "", "dead_letter_routing_key": there}
        declare(scenario.first, here, message_ttl=WAIT_MS if here == "cycle.a" else 100, **dead)
    published = time.time()
    send(scenario.first, "cycle.a", "x")
    yield
    assert wait_for(lambda: scenario.ready("cycle.a") == 0, ANSWER_S_MAX)
    assert time.time() >= published + WAIT_MS / 1000
    assert wait_for(lambda: scenario.ready("cycle.b") == 0, ANSWER_S_MAX)
    assert scenario.ready("cycle.a") == 0


@across_leaders
def test_priorities_stay(scenario: Scenario) -> Steps:
    """Higher ones first, in order within each, whether published before or after."""
    declare(scenario.first, "priority", max_priority=9)
    for priority in (1, 5, 9, 5):
        send(scenario.first, "priority", f"{priority} before", priority=priority)
    yield
    channel = scenario.verifier()
    send(channel, "priority", "5 after", priority=5)
    expected = ["9 before", "5 before", "5 before", "5 after", "1 before"]
    assert drain(channel, "priority") == expected


@timed_across_leaders
def test_delayed_messages_come_at_their_time(scenario: Scenario) -> Steps:
    """Each once, and none early: x-delay and x-deliver-at."""
    declare(scenario.first, "delay")
    published = time.time()
    send(scenario.first, "delay", "x-delay", headers={"x-delay": WAIT_MS})
    # After the first, however long its confirm took.
    due_ms = int((time.time() + WAIT_MS / 1000 + 0.5) * 1000)
    send(scenario.first, "delay", "x-deliver-at", headers={"x-deliver-at": due_ms})
    send(scenario.first, "delay", "at once")
    yield
    channel = scenario.verifier()
    assert take_when_there(channel, "delay")[3] == "at once"
    came, _, _, body = take_when_there(channel, "delay")
    assert body == "x-delay" and came >= published + WAIT_MS / 1000
    came, _, _, body = take_when_there(channel, "delay")
    assert body == "x-deliver-at" and came >= due_ms / 1000
    assert drain(channel, "delay") == []


@across_leaders
def test_delivery_limit_counts_on(scenario: Scenario) -> Steps:
    """Failures before and after count together; a delivery says how many there were."""
    dead = {"dead_letter_exchange": "", "dead_letter_routing_key": "limit.dead"}
    declare(scenario.first, "limit", delivery_limit=2, **dead)
    declare(scenario.first, "limit.dead")
    send(scenario.first, "limit", "poison")
    for _ in range(2):
        method, _, _ = scenario.first.basic_get("limit")
        scenario.first.basic_nack(method.delivery_tag, requeue=True)
    yield
    channel = scenario.verifier()
    method, properties, _ = channel.basic_get("limit")
    assert (method.redelivered, properties.headers["x-delivery-count"]) == (True, 2)
    channel.basic_nack(method.delivery_tag, requeue=True)
    _, _, properties, body = take_when_there(channel, "limit.dead")
    assert (body, properties.headers["x-first-death-reason"]) == ("poison", "delivery_limit")
    assert drain(channel, "limit") == []


@across_leaders
def test_unlimited_returns_count_on(scenario: Scenario) -> Steps:
    """Nacks use up no limit, and rejects do."""
    declare(scenario.first, "returns", delivery_limit=1, unlimited_returns=True)
    send(scenario.first, "returns", "job")
    for answer in (scenario.first.basic_nack, scenario.first.basic_reject, scenario.first.basic_nack):
        answer(scenario.first.basic_get("returns")[0].delivery_tag, requeue=True)
    yield
    channel = scenario.verifier()
    method, properties, _ = channel.basic_get("returns")
    assert (properties.headers["x-acquired-count"], properties.headers["x-delivery-count"]) == (3, 1)
    channel.basic_reject(method.delivery_tag, requeue=True)
    assert drain(channel, "returns") == []


@timed_across_leaders
def test_delayed_retry_waits_on(scenario: Scenario) -> Steps:
    """What failed comes again at its time, marked redelivered."""
    declare(scenario.first, "retry", delayed_retry_type="all", delayed_retry_min=WAIT_MS)
    send(scenario.first, "retry", "again")
    method, _, _ = scenario.first.basic_get("retry")
    failed = time.time()
    scenario.first.basic_nack(method.delivery_tag, requeue=True)
    yield
    came, method, _, body = take_when_there(scenario.verifier(), "retry")
    assert (body, method.redelivered) == ("again", True)
    assert came >= failed + WAIT_MS / 1000


# --- consumers ---


@across_leaders
def test_unacked_messages_of_a_dead_node_come_again(scenario: Scenario) -> Steps:
    """In their old order, marked redelivered; those of a node that lives stay where they are."""
    declare(scenario.first, "unacked")
    send(scenario.first, "unacked", "dying", "kept", "next")
    scenario.first.basic_get("unacked")
    kept = scenario.kept.channel()
    method, _, body = kept.basic_get("unacked")
    assert body == b"kept"
    yield
    channel = scenario.verifier()
    _, again, _, body = take_when_there(channel, "unacked")
    assert (body, again.redelivered) == ("dying", True)
    _, after, _, body = take_when_there(channel, "unacked")
    assert (body, after.redelivered) == ("next", False)
    kept.basic_ack(method.delivery_tag)
    kept.close()
    assert drain(channel, "unacked") == []


@across_leaders
def test_prefetch_counts_on(scenario: Scenario) -> Steps:
    """What was delivered before fills the prefetch after, of a consumer and of a channel, until it is acked."""
    readers: dict[str, Consumer] = {}
    for name, is_global in (("prefetch", False), ("prefetch.channel", True)):
        declare(scenario.first, name)
        reader = Consumer(scenario.kept, name, prefetch=2, global_qos=is_global)
        send(scenario.first, name, "1", "2", "3")
        assert reader.wait(2) == [b"1", b"2"]
        readers[name] = reader
    yield
    for name, reader in readers.items():
        time.sleep(0.1)
        assert reader.bodies == [b"1", b"2"]
        reader.channel.basic_ack(1)
        assert reader.wait(3) == [b"1", b"2", b"3"]
        reader.channel.close()
        assert drain(scenario.verifier(), name) == ["2", "3"]


@across_leaders
def test_unsent_messages_stay_in_their_queue(scenario: Scenario) -> Steps:
    """What has waited for a busy consumer is ready again. It comes afterwards, in order and as a first delivery."""
    for name in ("unsent.busy", "unsent"):
        declare(scenario.first, name)
    reader = Consumer(scenario.kept, "unsent.busy", prefetch=1, global_qos=True)
    send(scenario.first, "unsent.busy", "job")
    assert reader.wait(1) == [b"job"]
    got: list[tuple[bytes, bool]] = []
    reader.channel.basic_consume(
        "unsent", lambda _, method, __, body: got.append((body, method.redelivered)), auto_ack=True
    )
    send(scenario.first, "unsent", "1", "2", "3")
    assert wait_for(
        lambda: scenario.first.queue_declare("unsent", passive=True).method.message_count == 3, ANSWER_S_MAX
    )
    yield
    reader.channel.basic_ack(1)
    wait_for(lambda: len(got) == 3, ANSWER_S_MAX)
    assert got == [(b"1", False), (b"2", False), (b"3", False)]


@across_leaders
def test_one_consumer_stays_active(scenario: Scenario) -> Steps:
    """The one that was served is served on; the other one when it leaves."""
    declare(scenario.first, "single", single_active_consumer=True)
    one = Consumer(scenario.kept, "single", auto_ack=True)
    other = Consumer(scenario.kept, "single", auto_ack=True)
    send(scenario.first, "single", "before")
    assert one.wait(1) == [b"before"]
    yield
    channel = scenario.verifier()
    send(channel, "single", "after")
    assert one.wait(2) == [b"before", b"after"]
    one.channel.basic_cancel(one.tag)
    send(channel, "single", "last")
    assert other.wait(1) == [b"last"]
    other.channel.close()


@across_leaders
def test_consumer_priorities_stay(scenario: Scenario) -> Steps:
    """The consumer of the higher priority is served while it takes more."""
    declare(scenario.first, "consumers")
    low = Consumer(scenario.kept, "consumers", arguments={"x-priority": 1})
    high = Consumer(scenario.kept, "consumers", arguments={"x-priority": 10}, prefetch=2)
    yield
    send(scenario.verifier(), "consumers", "1", "2", "3")
    assert (high.wait(2), low.wait(1)) == ([b"1", b"2"], [b"3"])
    high.channel.close()
    low.channel.close()


@across_leaders
def test_exclusive_consumer_stays_alone(scenario: Scenario) -> Steps:
    """403 for any other."""
    declare(scenario.first, "alone")
    alone = Consumer(scenario.kept, "alone", exclusive=True)
    yield
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as raised:
        scenario.verifier().basic_consume("alone", lambda *_: None)
    assert raised.value.reply_code == 403
    alone.channel.close()


@timed_across_leaders
def test_consumer_timeout_runs_on(scenario: Scenario) -> Steps:
    """At its time the consumer is cancelled, and another one gets its message."""
    declare(scenario.first, "timeout", consumer_timeout=WAIT_MS)
    send(scenario.first, "timeout", "x")
    got = time.time()
    slow = Consumer(scenario.kept, "timeout")
    assert slow.wait(1) == [b"x"]
    yield
    assert wait_for(lambda: slow.cancelled_s > 0, ANSWER_S_MAX)
    assert slow.cancelled_s >= got + WAIT_MS / 1000
    _, method, _, body = take_when_there(scenario.verifier(), "timeout")
    assert (body, method.redelivered) == ("x", True)
    assert slow.channel.is_open
    slow.channel.close()


@across_leaders
def test_direct_reply_finds_its_requester(scenario: Scenario) -> Steps:
    """The request is in a queue; the reply goes through another node to where the requester waits."""
    declare(scenario.first, "requests")
    requester = Consumer(scenario.kept, "amq.rabbitmq.reply-to", auto_ack=True)
    send(requester.channel, "requests", "2 + 2", reply_to="amq.rabbitmq.reply-to")
    assert wait_for(
        lambda: scenario.cluster.counts("requests", scenario.cluster.nodes[0])[0] == 1, ANSWER_S_MAX
    )
    yield
    channel = scenario.verifier()
    _, _, properties, _ = take_when_there(channel, "requests")
    send(channel, properties.reply_to, "4")
    assert requester.wait(1) == [b"4"]
    requester.channel.close()


# Last, so that the dead letters are in flight when the leader dies.
@timed_across_leaders
def test_dead_letters_come_once(scenario: Scenario) -> Steps:
    """Rejected right before the leader dies: all are there, each once, in their order."""
    dead = {"dead_letter_exchange": "", "dead_letter_routing_key": "rejected.dead"}
    declare(scenario.first, "rejected", **dead)
    declare(scenario.first, "rejected.dead")
    reader = Consumer(scenario.kept, "rejected")
    # Without confirms: a hundred flushes of a slow disk would use up the time of the other tests.
    send(reader.channel, "rejected", *[str(i) for i in range(100)])
    assert len(reader.wait(100)) == 100
    reader.channel.basic_nack(0, multiple=True, requeue=False)
    yield
    channel = scenario.verifier()
    assert wait_for(lambda: scenario.ready("rejected.dead") == 100, ANSWER_S_MAX), scenario.ready(
        "rejected.dead"
    )
    assert drain(channel, "rejected.dead") == [str(i) for i in range(100)]
    assert drain(channel, "rejected") == []
    reader.channel.close()


# --- AMQP 1.0 ---


@across_leaders
def test_what_management_has_declared_stays(scenario: Scenario) -> Steps:
    binding = {"source": "amq.direct", "destination_queue": "managed", "binding_key": "managed"}
    with closing(Amqp10Client(scenario.first_node)) as client:
        client.request("PUT", "/queues/managed", {})
        client.request("POST", "/bindings", binding)
    yield
    with closing(Amqp10Client(scenario.victims[-1])) as client:
        client.send(client.sender("/exchanges/amq.direct/managed"), "a")
        status, queue = client.request("PUT", "/queues/managed", {})
    assert (status, queue["message_count"]) == (200, 1)
    assert sorted(queue["replicas"]) == [node.name for node in scenario.cluster.holders]


@across_leaders
def test_dynamic_queue_ends_with_its_node(scenario: Scenario) -> Steps:
    with closing(Amqp10Client(scenario.first_node)) as client:
        attached: Any = client.receiver(Source(dynamic=True)).attached
        assert client.request("GET", attached.source.address)[0] == 200
        yield
    with closing(Amqp10Client(scenario.kept_node)) as client:
        assert client.request("GET", attached.source.address)[0] == 404


@across_leaders
def test_stream_is_filtered_by_its_stored_properties(scenario: Scenario) -> Steps:
    with closing(Amqp10Client(scenario.first_node)) as client:
        client.request("PUT", "/queues/filtered", {"arguments": {"x-queue-type": "stream"}})
        sender = client.sender("/queues/filtered")
        for subject in ("a.1", "a.2", "b.3", "a.4"):
            client.send(sender, subject, subject=subject)
    yield
    filters = {"rabbitmq:stream-offset-spec": 1, "amqp:properties-filter": {"subject": "&p:a."}}
    with closing(Amqp10Client(scenario.victims[-1])) as client:
        reader = client.receiver(Source("/queues/filtered", filter=filters))
        assert [client.receive(reader).value for _ in range(2)] == ["a.2", "a.4"]
