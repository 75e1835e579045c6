"""Federated exchanges: copies of bindings, loops, and what a link keeps at its upstream."""

import pytest

from cluster.replication.envelope import Health
from node.broker.exchanges.federation_upstream import FederationUpstream
from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.links.federation.exchange import RENEW_MS
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.node.parts import health_of
from tests.sweeps import sweep

SET_UP_STEPS = 24
"""More than the round trips of a new connection."""


@pytest.fixture
def pair(net):
    up, down = net.site("a"), net.site("b").exchange("eu.*")
    down.pull_from(up)
    net.wait(2)
    return up, down


def test_only_bound_messages_cross_and_name_their_origin(net, pair):
    up, down = pair
    up.publish("us.1", "eu.1", properties=BasicProperties(headers={"k": 1}, user_id="guest", message_id="m"))
    net.wait(1)
    (got,) = down.take()
    hop = {"uri": "amqp://a/%2F", "exchange": "x", "cluster-name": "warren", "cluster-id": "a", "vhost": "/"}
    headers = {"k": 1, "x-received-from": [hop | {"redelivered": False}]}
    assert got.properties == BasicProperties(headers=headers, message_id="m")
    assert (got.method.exchange, got.method.routing_key, down.link()["forwarded"]) == ("x", "eu.1", 1)


def test_a_resend_at_another_site_is_stored_once_and_a_retry_crosses(net, pair):
    up, down = pair
    up.exchange("eu.*").publish("eu.1", headers={"x-dedup-id": "1"})
    down.publish("eu.1", headers={"x-dedup-id": "1"})
    net.wait(1)
    assert down.got() == ["eu.1"]
    (got,) = up.take()
    up.publish("eu.1", "eu.1", properties=got.properties)
    net.wait(1)
    assert down.got() == ["eu.1"]


def test_two_copies_for_two_upstream_exchanges_stay_two(net):
    up, down = net.site("a").exchange(name="red").exchange(name="blue"), net.site("b").exchange("k")
    for name in ("red", "blue"):
        down.upstream(up, name, exchange=name)
    down.policy()
    net.wait(2)
    up.queue().publish("q", exchange="", headers={"x-dedup-id": "1"})
    (got,) = up.take("q")
    for name in ("red", "blue") * 2:
        up.publish("k", exchange=name, properties=got.properties)
    net.wait(1)
    assert down.got() == ["k", "k"]


def test_each_dead_letter_crosses_although_its_message_has_crossed(net, pair):
    up, down = pair
    up.queue(name="work", arguments={"x-dead-letter-exchange": "x"})
    client = up.do(methods.QueueBind(0, "work", "x", "eu.1")).client()
    up.publish("eu.1", headers={"x-dedup-id": "1"})
    for tag in (1, 2):
        client.send(1, methods.BasicGet(queue="work"))
        client.send(1, methods.BasicReject(tag, requeue=False))
        net.wait(1)
    assert [each.properties.headers["x-dedup-id"] for each in down.take()] == ["1"] * 3


def test_a_copy_lasts_as_long_as_one_of_its_bindings(net, pair):
    up, down = pair
    down.queue("other").do(
        methods.QueueBind(0, "other", "x", "eu.*"), methods.QueueUnbind(0, "got", "x", "eu.*")
    )
    net.wait(1)
    assert up.copies() == ["eu.*"]
    down.do(methods.QueueDelete(queue="other")).exchange("us.*")
    net.wait(1)
    assert up.copies() == ["us.*"]


def test_a_new_owner_uses_the_same_buffer_and_removes_outdated_copies(net, pair):
    up, down = pair
    down.exchange("old")
    net.wait(1)
    left = up.left_by_links()
    net.kill_links(down.broker)
    down.do(methods.QueueUnbind(0, "got", "x", "old")).exchange("new")
    up.publish("eu.1", "old", "eu.2")
    net.start_links(down.broker)
    net.wait(3)
    assert (up.copies(), up.left_by_links(), down.got()) == (["eu.*", "new"], left, ["eu.1", "eu.2"])
    assert up.counts(left[0]) == (0, 0, 1)


def test_no_message_is_missed_wherever_a_set_up_breaks(net, pair):
    up, down = pair
    sent, exchanges = [], set()
    for steps in range(1, SET_UP_STEPS):
        net.kill_links(down.broker)
        down.upstream(up, max_hops=steps)
        net.start_links(down.broker)
        net.tick()
        for _ in range(steps):
            net.step()
            sent.append(f"eu.{len(sent)}")
            up.publish(sent[-1])
        exchanges.add("".join(sorted(name[-1] for name in up.left_by_links()[1:])))
    net.wait(2)
    assert exchanges == {"A", "AL", "ABL", "BL"}
    assert (down.got(), up.copies()) == (sent, ["eu.*"])


def test_no_message_is_missed_while_two_owners_set_up(net, pair):
    up, down = pair
    publisher, sent = up.client(), []
    for lead in sweep(range(SET_UP_STEPS // 2), sample=[0, 5, 10]):
        net.kill_links(down.broker)
        net.settle()
        owners = []
        for steps in (lead, SET_UP_STEPS):
            net.start_links(down.broker)
            owners.append(down.broker.manager)
            owners[-1].tick()
            for _ in range(steps):
                net.step()
                sent.append(f"eu.{len(sent)}")
                publisher.publish(sent[-1], sent[-1].encode(), exchange="x")
        net.tickers.remove(owners[0])
        owners[0].abort()
    net.wait(3)
    assert down.got() == sent


def _lose_owner(net, down):
    """Returns its connection to the upstream, whose last request is held up."""
    wire = net.wire_to("a")
    wire.is_deaf, last, wire.outgoing = True, wire.outgoing[-1:], wire.outgoing[:-1]
    wire.carry()
    wire.is_mute = True
    net.kill_links(down.broker)
    wire.outgoing = last
    net.start_links(down.broker)
    return wire


def test_no_message_is_missed_after_a_late_request_of_a_set_up(net, pair):
    up, down = pair
    key = "eu.*"
    # From the buffer's declaration to the consumer.
    for steps in sweep(range(4, 18), sample=range(5, 18, 3)):
        net.kill_links(down.broker)
        net.start_links(down.broker)
        net.tick()
        for _ in range(steps):
            net.step()
        late = _lose_owner(net, down)
        down.do(methods.QueueUnbind(0, "got", "x", key)).exchange(key := f"new.{steps}")
        net.wait(0.5)
        late.is_mute = False
        net.settle()
        up.publish(key)
        net.wait(2)  # a late basic.consume makes the link reconnect
        assert down.got() == [key]


def test_a_late_unbind_spares_the_copy_of_a_later_connection(net, pair):
    up, down = pair
    down.do(methods.QueueUnbind(0, "got", "x", "eu.*"))
    net.tick()
    late = _lose_owner(net, down)
    down.exchange("eu.*")
    net.wait(2)
    late.is_mute = False
    net.settle()
    assert up.copies() == ["eu.*"]


def test_a_link_that_exists_again_outlives_a_late_request_of_its_clean_up(net, pair):
    up, down = pair
    for steps in sweep(range(SET_UP_STEPS), sample=range(2, SET_UP_STEPS, 4)):
        down.clear_policy()
        ended = net.wire_to("a")
        while all(wire is ended or wire.uri.host != "a" for wire in net.wires):
            net.settle()
            net.tick()
        for _ in range(steps):
            net.step()
        late = _lose_owner(net, down)
        down.policy()
        net.wait(2)
        late.is_mute = False
        net.wait(3)
        up.publish("eu.1")
        net.wait(1)
        assert down.got() == ["eu.1"]


def test_outdated_copies_stay_only_while_the_upstream_has_no_room_for_the_lock(net, pair):
    up, down = pair
    left = up.left_by_links()
    up.change(changes.set_limits(0, Scope.VHOST, "/", {"max-queues": 1}))
    net.kill_links(down.broker)
    down.do(methods.QueueUnbind(0, "got", "x", "eu.*")).exchange("new")
    net.start_links(down.broker)
    net.wait(2)
    up.publish("new")
    net.wait(1)
    assert (down.got(), down.link()["state"]) == (["new"], "running")
    assert "outdated bindings stay" in down.link()["last_error"]
    up.change(changes.set_limits(0, Scope.VHOST, "/", {"max-queues": None}))
    net.wait(RENEW_MS / 1000)
    assert (up.copies(), up.left_by_links()) == (["new"], left)


@pytest.mark.parametrize("is_owner_new", [True, False], ids=["a new owner", "a new binding"])
def test_the_buffer_is_emptied_while_the_upstream_has_a_memory_alarm(net, pair, is_owner_new):
    """The upstream ends each connection that declares or binds anything new."""
    up, down = pair
    left, health, publisher = up.left_by_links(), health_of(up.broker.core), up.client()
    if is_owner_new:
        net.kill_links(down.broker)
    health.set_shortage(Health.LOW_ON_MEMORY)
    net.wait(1)
    down.exchange("new")
    if is_owner_new:
        net.start_links(down.broker)
    for seconds in (5, RENEW_MS / 1000):
        net.wait(seconds)
        publisher.publish("eu.1", b"eu.1", exchange="x")
        net.wait(1)
        assert (down.got(), down.link()["state"]) == (["eu.1"], "running")
        assert "new bindings" in down.link()["last_error"]
    health.set_shortage(Health(0))
    net.wait(RENEW_MS / 1000)
    assert (up.copies(), up.left_by_links()) == (["eu.*", "new"], left)


@pytest.mark.each_choice
@pytest.mark.parametrize("hosts", ["ab", "aa", "abc", "aaa", "aab"])
@pytest.mark.parametrize("hops", [1, 2, 9])
def test_a_ring_carries_a_message_once_and_only_for_its_hops(net, hosts, hops):
    sites = [net.site(host, f"v{hosts[:at].count(host)}").exchange("#") for at, host in enumerate(hosts)]
    for at, site in enumerate(sites):
        site.pull_from(sites[at - 1], max_hops=hops)
    net.wait(3)
    sites[0].publish("m")
    net.wait(1)
    assert [site.got() for site in sites] == [["m"] * (at <= hops) for at in range(len(sites))]
    for site in sites:
        site.do(methods.QueueDelete(queue="got"))
    net.wait(2)
    assert not any(site.copies() for site in sites)


@pytest.mark.parametrize(("hops", "copies"), [(1, []), (2, ["k"])])
def test_a_binding_goes_as_far_as_messages_can_come_from(net, hops, copies):
    a, b, c = net.site("a"), net.site("b").exchange(), net.site("c").exchange("k")
    b.pull_from(a)
    c.pull_from(b, max_hops=hops)
    net.wait(3)
    assert a.copies() == copies


def test_two_downstreams_of_one_name_each_get_everything(net, pair):
    (up, down), other = pair, net.site("c").exchange("#")
    other.pull_from(up)
    net.wait(2)
    up.publish("eu.1", "eu.2")
    net.wait(1)
    assert down.got() == other.got() == ["eu.1", "eu.2"]


def test_a_hop_of_rabbitmq_tells_clusters_of_one_name_apart(net):
    """The test does what a link of RabbitMQ does: it pulls from `a`, and names that cluster only."""
    a, hub, b = net.site("a").exchange("#"), net.site("hub"), net.site("b").exchange("#")
    for site in (a, b):
        site.pull_from(hub, max_hops=2)
    net.wait(2)
    names = {each.arguments.get("x-downstream-name") for each in hub.topology.exchanges("/")}
    assert names == {None, "warren a", "warren b"}
    a.queue("buffer", arguments={"x-internal-purpose": "federation"}).do(
        methods.QueueBind(0, "buffer", "x", "#")
    )
    link = a.client()
    link.call(methods.BasicConsume(queue="buffer"), methods.BasicConsumeOk)
    a.publish("m")
    (got,) = link.take()
    path = {"x-received-from": [{"cluster-name": "warren", "vhost": "/"}]}
    hub.publish("m", properties=BasicProperties(headers=got.properties.headers | path))
    net.wait(1)
    assert a.got() == b.got() == ["m"]


def test_an_upstream_without_the_exchange_type_makes_no_loop(net, monkeypatch):
    monkeypatch.delitem(FederationUpstream.by_name, FederationUpstream.name)
    a, b = net.site("a").exchange("#"), net.site("b").exchange("#")
    a.pull_from(b, max_hops=5)
    b.pull_from(a, max_hops=5)
    net.wait(2)
    a.publish("m")
    net.wait(1)
    assert a.got() == b.got() == ["m"]


def test_a_policy_for_everything_spares_what_links_declare_and_leaves_nothing(net):
    a, b = net.site("a").exchange("#"), net.site("b").exchange("#")
    for site, other in ((a, b), (b, a)):
        site.upstream(other)
        site.policy(pattern="")
    a.do(methods.QueueDeclare(queue="mine", exclusive=True))
    a.do(methods.QueueDeclare(queue="log", durable=True, arguments={"x-queue-type": "stream"}))
    net.wait(4)
    assert [row["state"] for row in a.links()] == ["running"] * len(["x", "got", *range(5)])
    a.clear_policy()
    b.change(changes.clear_parameter(0, "/", "federation-upstream", "up"))
    net.wait(10)
    assert a.left_by_links() == b.left_by_links() == a.links() == net.wires == []


def test_clean_up_waits_for_an_upstream_that_is_down(net, pair):
    up, down = pair
    net.take_down(up)
    down.clear_policy()
    net.wait(3)
    assert "delete the link's former sources" in down.link()["reason"]
    up.broker.is_down = False
    net.wait(15)
    assert up.left_by_links() == down.links() == []


def test_the_buffer_survives_changes_and_if_asked_its_policy(net, pair):
    up, down = pair
    net.take_down(up)
    up.publish("eu.1")
    net.brokers["alias"] = up.broker
    down.upstream(up, uri="amqp://alias", expires=600_000, resource_cleanup_mode="never")
    up.broker.is_down = False
    net.wait(3)
    assert "keeps its former expires" in down.link()["last_error"]
    down.clear_policy()
    net.wait(2)
    up.publish("eu.2")
    down.policy()
    net.wait(2)
    assert down.got() == ["eu.1", "eu.2"]


@pytest.mark.parametrize("lost", ["buffer", "internal exchange", "exchange"])
def test_what_is_deleted_upstream_comes_back(net, pair, lost):
    up, down = pair
    buffer, internal = up.left_by_links()
    exchange = "x" if lost == "exchange" else internal
    up.do(
        methods.QueueDelete(0, buffer) if lost == "buffer" else methods.ExchangeDelete(0, exchange)
    ).exchange()
    net.wait(RENEW_MS / 1000 + 3)
    up.publish("eu.1")
    net.wait(1)
    assert down.got() == ["eu.1"]


def test_a_refused_binding_is_shown_and_holds_up_no_other(net, pair):
    up, down = pair
    up.change(changes.set_topic_permission(0, "guest", "/", "x", ".*", "^eu"))
    keys = [f"eu{number:03}" for number in range(150)]
    down.exchange(*keys[:20], "secret", *keys[20:])
    net.wait(1)
    assert up.copies() == ["eu.*", *keys]
    assert "the binding 'secret' is not copied" in down.link()["reason"]
    down.do(methods.QueueUnbind(0, "got", "x", "secret"))
    net.wait(1)
    assert down.link()["state"] == "running"


@pytest.mark.parametrize("mode", ["all", "any", "all-with-x", "any-with-x"])
def test_bindings_of_a_headers_exchange(net, mode):
    up, down = net.site("a"), net.site("b").exchange(kind="headers")
    down.do(methods.QueueBind(0, "got", "x", arguments={"x-match": mode, "k": 1})).pull_from(up)
    net.wait(2)
    up.publish("yes", headers={"k": 1})
    up.publish("no", headers={"k": 2})
    net.wait(1)
    assert (down.got(), down.link()["forwarded"]) == (["yes"], 1)


@pytest.mark.parametrize("path", ["text", [], [1], [{"hops": "x", "vhost": []}]])
def test_a_malformed_path_stops_nothing(net, pair, path):
    up, down = pair
    down.do(methods.QueueBind(0, "got", "x", "k", arguments={"x-bound-from": path})).upstream(up, max_hops=2)
    net.wait(2)
    up.publish("eu.1", headers={"x-received-from": path})
    net.wait(1)
    assert down.got() == ["eu.1"]


def test_a_set_joins_several_exchanges_with_the_longest_names(net):
    up, down = net.site("a"), net.site("b").exchange("#")
    names = ["é" * 127 + end for end in "121"]
    members = [{"upstream": "up", "exchange": name} for name in names] + [{"upstream": "missing"}]
    down.change(changes.set_parameter(0, "/", "federation-upstream-set", "both", members))
    down.upstream(up, trust_user_id=True)
    down.policy({"federation-upstream-set": "both"})
    net.wait(2)
    for name in names[:2]:
        up.publish("m", exchange=name, properties=BasicProperties(user_id="guest"))
    net.wait(1)
    got = [each.properties for each in down.take()]
    assert sorted(each.headers["x-received-from"][0]["exchange"] for each in got) == names[:2]
    assert {each.user_id for each in got} == {"guest"}


@pytest.mark.parametrize("uri", ["amqp://", "amqp://a"])
def test_nothing_is_its_own_upstream(net, uri):
    site = net.site("a").exchange("#").queue()
    site.pull_from(site, uri=uri)
    net.wait(2)
    assert ["is its own upstream" in row["reason"] for row in site.links()] == [True, True]


@pytest.mark.parametrize("narrow", ["up", "down"])
def test_a_link_has_only_the_permissions_of_the_creator_of_its_upstream(net, narrow):
    up, down = net.site("a", "up").exchange(), net.site("a", "down").exchange("#")
    up.change(changes.add_user(0, "ann", b"salt", b"hash", ("policymaker",)))
    for vhost in ("up", "down"):
        up.change(
            changes.set_permissions(0, "ann", vhost, *["^federation: " if vhost == narrow else ".*"] * 3)
        )
    down.pull_from(up, creator="ann")
    net.wait(2)
    up.publish("m")
    net.wait(2)
    assert down.got() == []
    assert "ACCESS_REFUSED" in down.link()["reason"]
