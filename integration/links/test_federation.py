"""Federation between real brokers: two Warrens of the same name, and Warren with RabbitMQ in both directions."""

import json
import re
import shlex
import urllib.error
import urllib.request
from base64 import b64encode
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from uuid import uuid4

import pika
import pytest

from bench.rabbitmq import Missing
from integration.clients.blocking import Client
from integration.differential.brokers import MANAGEMENT_OFFSET, rabbitmq
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, temporary_directory, wait_for
from tests.docs.manual import find_block

ALL = dict.fromkeys(("configure", "write", "read"), ".*")
SETTINGS = {"shards": 3, "link_targets": HOST}
WITH_RABBITMQ = [pytest.mark.long]


class Site:
    """A new vhost of either kind of broker, with the topic exchange `shared.x`."""

    def __init__(self, node, stack, vhost=None):
        self.node, self.vhost, self._stack = node, vhost or uuid4().hex[:8], stack
        self.uri = f"amqp://guest:guest@{HOST}:{node.amqp}/{self.vhost}"
        self.api("PUT", "vhosts/{}", {})
        self.api("PUT", "permissions/{}/guest", ALL)
        self.connect(node)
        self.channel.exchange_declare("shared.x", "topic", durable=True)

    def connect(self, node):
        self.node = node
        client = self._stack.enter_context(Client(pika.ConnectionParameters(HOST, node.amqp, self.vhost)))
        self.channel = client.channel()
        self.channel.confirm_delivery()

    def api(self, method, path, body=None):
        return self.node.api(method, path.format(self.vhost), body)

    def pull_from(self, other, **options):
        value = {"uri": other.uri, **{key.replace("_", "-"): each for key, each in options.items()}}
        self.api("PUT", "parameters/federation-upstream/{}/up", {"value": value})
        self.api("PUT", "policies/{}/p", {"pattern": "shared", "definition": {"federation-upstream": "up"}})

    def wait_running(self, count=1):
        expect(
            lambda: [each["status"] for each in self.api("GET", "federation-links/{}")], ["running"] * count
        )

    def bind(self, key):
        self.channel.queue_declare("got", durable=True)
        self.channel.queue_bind("got", "shared.x", key)

    def publish(self, key, *bodies, exchange="shared.x"):
        for body in bodies:
            self.channel.basic_publish(exchange, key, body.encode())

    def consume(self, queue="got"):
        """A list that grows by each body. `headers` are those of the last one."""
        bodies = []

        def take(channel, method, properties, body):
            self.headers = properties.headers
            bodies.append(body.decode())
            channel.basic_ack(method.delivery_tag)

        self.channel.basic_qos(prefetch_count=5)
        self.channel.basic_consume(queue, take)
        return bodies

    def copies(self):
        bindings = self.api("GET", "exchanges/{}/shared.x/bindings/source")
        return sorted(each["routing_key"] for each in bindings if each["destination_type"] == "exchange")

    def left_by_links(self):
        names = [each["name"] for path in ("queues/{}", "exchanges/{}") for each in self.api("GET", path)]
        return [name for name in names if name.startswith("federation: ")]


def expect(read, value):
    assert wait_for(lambda: read() == value, ANSWER_S_MAX), f"{read()} is not {value}"


@contextmanager
def _broker(name):
    if name.startswith("warren"):
        with temporary_directory() as directory, Cluster(directory, 1, SETTINGS, "warren") as cluster:
            yield cluster.nodes[0]
        return
    plugins = ["rabbitmq_federation", "rabbitmq_federation_management"] * (name == "rabbitmq")
    try:
        with rabbitmq(["rabbitmq_management", *plugins]) as (_, port):
            yield Node(name, port, port + MANAGEMENT_OFFSET, 0, Path())
    except Missing as missing:
        pytest.skip(str(missing))


@pytest.fixture(scope="module")
def broker():
    """Starts each one when it is first named."""
    with ExitStack() as stack:
        yield cache(lambda name: stack.enter_context(_broker(name)))


@pytest.fixture
def site(broker):
    with ExitStack() as stack:
        yield lambda where, vhost=None: Site(broker(where) if isinstance(where, str) else where, stack, vhost)


def _pairs(*more):
    mixed = [("rabbitmq", "warren1"), ("warren1", "rabbitmq"), *more]
    pairs = [("warren1", "warren2"), *[pytest.param(*each, marks=WITH_RABBITMQ) for each in mixed]]
    return pytest.mark.parametrize(("upstream", "downstream"), pairs)


def test_the_steps_of_the_manual(site):
    up, down = site("warren1"), site("warren2")
    down.bind("#")
    block = find_block("docs/operations/links.md", "warren links add-upstream paris")
    for line in re.sub(r"amqp://\S+", up.uri, block).splitlines():
        done = down.node.command(*shlex.split(line)[1:], "--vhost", down.vhost)
        assert done.returncode == 0, done.stderr
    down.wait_running()
    up.publish("k", "m")
    expect(down.consume().copy, ["m"])


@_pairs(("rabbitmq-without-federation", "warren1"))
def test_an_exchange_from_its_policy_to_its_clean_up(site, upstream, downstream):
    up, down = site(upstream), site(downstream)
    for key in ("a", "b", "c"):
        down.bind(key)
    down.pull_from(up, expires=600_000, message_ttl=600_000, queue_type="quorum")
    down.wait_running()
    down.bind("d")
    down.channel.queue_unbind("got", "shared.x", "a")
    expect(up.copies, ["b", "c", "d"])
    for key in "abcd":
        up.publish(key, key)
    expect(down.consume().copy, ["b", "c", "d"])
    (hop,), (link,) = down.headers["x-received-from"], down.api("GET", "federation-links/{}")
    name, uri = up.api("GET", "cluster-name")["name"], up.uri.replace("guest:guest@", "")
    assert (
        hop.items() >= {"uri": uri, "exchange": "shared.x", "cluster-name": name, "vhost": up.vhost}.items()
    )
    assert (
        link.items()
        >= {"uri": uri, "type": "exchange", "upstream": "up", "upstream_exchange": "shared.x"}.items()
    )
    assert down.api("GET", "federation-links/{}/state/down") == []
    down.api("DELETE", "policies/{}/p")
    expect(up.left_by_links, [])


@_pairs()
@pytest.mark.parametrize("kind", ["classic", pytest.param("quorum", marks=pytest.mark.long)])
def test_queues_that_federate_each_other(site, upstream, downstream, kind):
    up, down = site(upstream), site(downstream)
    for each in (up, down):
        each.channel.queue_declare("shared.q", durable=True, arguments={"x-queue-type": kind})
    up.pull_from(down)
    down.pull_from(up)
    sent = [str(number) for number in range(100)]
    up.publish("shared.q", *sent, exchange="")
    for each in (up, down):
        each.wait_running(2)
    assert up.channel.queue_declare("shared.q", passive=True).method.message_count == len(sent)
    expect(down.consume("shared.q").copy, sent)
    assert [hop["visit-count"] for hop in down.headers["x-received-from"]] == [1]
    assert down.headers["x-original-routing-key"] == "shared.q"


@pytest.mark.parametrize(
    "names",
    [
        "warren1 warren2 warren2",
        pytest.param("warren1 rabbitmq", marks=WITH_RABBITMQ),
        pytest.param("warren1 rabbitmq warren2", marks=WITH_RABBITMQ),
        pytest.param("warren1 rabbitmq rabbitmq", marks=WITH_RABBITMQ),
    ],
)
def test_a_ring_has_no_loop(site, names):
    sites = [site(name) for name in names.split()]
    for at, each in enumerate(sites):
        each.bind("#")
        each.pull_from(sites[at - 1], max_hops=9)
    for at, each in enumerate(sites):
        each.wait_running()
        gets_own_copy = at == 0 and "rabbitmq" in names  # RabbitMQ pulls from it, and does not know its alias
        expect(each.copies, ["#"] * (len(sites) - 1 + gets_own_copy))
    received, sent = [each.consume() for each in sites], []
    for each in sites * 2:  # a message that looped would come before the next ones
        sent.append(str(len(sent)))
        each.publish("k", sent[-1])
        expect(received.copy, [sent] * len(sites))
    for each in sites:
        each.channel.queue_unbind("got", "shared.x", "#")
    expect(lambda: [each.copies() for each in sites], [[]] * len(sites))


@pytest.mark.long
def test_warrens_of_one_name_reach_each_other_through_rabbitmq(site):
    sites = one, hub, other = [site(name, "same") for name in ("warren1", "rabbitmq", "warren2")]
    for each, name in ((one, "one"), (other, "other")):
        each.bind("#")
        each.pull_from(hub, max_hops=2)
        hub.api(
            "PUT", f"parameters/federation-upstream/{{}}/{name}", {"value": {"uri": each.uri, "max-hops": 2}}
        )
    hub.api("PUT", "policies/{}/p", {"pattern": "shared", "definition": {"federation-upstream-set": "all"}})
    for each, count in zip(sites, (1, 2, 1), strict=True):
        each.wait_running(count)
    expect(lambda: [each.copies() for each in sites], [["#"] * 2] * 3)
    received, sent = [one.consume(), other.consume()], []
    for each in sites * 2:
        sent.append(str(len(sent)))
        each.publish("k", sent[-1])
        expect(received.copy, [sent] * 2)


def test_a_new_name_of_the_cluster_reaches_the_path_after_a_restart(site):
    up, down = site("warren1"), site("warren2")
    down.bind("k")
    down.pull_from(up)
    down.wait_running()
    up.api("PUT", "cluster-name", {"name": "paris"})
    (link,), (before,) = down.api("GET", "federation-links/{}"), down.api("GET", "links/{}")
    down.api("DELETE", f"federation-links/vhost/{{}}/{link['id']}/{link['node']}/restart")
    expect(lambda: down.api("GET", "links/{}")[0]["since"] == before["since"], False)
    down.wait_running()
    up.api("DELETE", "global-parameters/cluster_name")
    up.publish("k", "m")
    expect(down.consume().copy, ["m"])
    assert down.headers["x-received-from"][0]["cluster-name"] == "paris"
    down.api("PUT", "links/{}/federation-upstream/up/pause")
    expect(
        lambda: [each["status"] for each in down.api("GET", "federation-links/{}/state/down")], ["shutdown"]
    )


def test_a_policy_is_validated_and_reaches_no_foreign_vhost(site):
    secret, own = site("warren1"), site("warren1")
    own.api("PUT", "users/ann", {"password": "ann", "tags": "policymaker"})
    own.api("PUT", "permissions/{}/ann", ALL)
    own.api("PUT", "parameters/federation-upstream/{}/up", {"value": {"uri": f"amqp:///{secret.vhost}"}})

    def refusal(path, body):
        url, login = f"http://{HOST}:{own.node.http}/api/{path}/{own.vhost}/p", b64encode(b"ann:ann").decode()
        headers = {"Authorization": f"Basic {login}"}
        try:
            urllib.request.urlopen(
                urllib.request.Request(url, json.dumps(body).encode(), headers, method="PUT")
            ).close()
        except urllib.error.HTTPError as error:
            with error:
                return json.load(error)["reason"]
        return ""

    def policy(**keys):
        definition = {f"federation-{key.replace('_', '-')}": value for key, value in keys.items()}
        return refusal("policies", {"pattern": "shared", "definition": definition})

    def attempts():
        in_set = refusal("parameters/federation-upstream-set", {"value": [{"upstream": "up", "queue": "q"}]})
        return [in_set, policy(upstream="up"), policy(upstream_set="all"), policy(upstream_pattern="u")]

    assert "must be a string" in policy(upstream=1)
    assert "cannot be combined" in policy(upstream="a", upstream_set="b")
    assert "invalid pattern" in policy(upstream_pattern="(")
    assert all("has no access" in each for each in attempts())
    secret.api("PUT", "permissions/{}/ann", ALL)
    assert not any(attempts())


@pytest.mark.long
@pytest.mark.parametrize("name", ["shared.x", "shared.q"])
def test_another_node_takes_over_from_a_killed_owner(broker, tmp_path, name):
    with Cluster(tmp_path, 3, SETTINGS) as cluster, ExitStack() as stack:
        up, down = Site(broker("warren1"), stack), Site(cluster.nodes[0], stack)
        down.bind("#")
        down.channel.queue_declare("shared.q", durable=True)
        down.pull_from(up)
        down.wait_running(2)
        left = up.left_by_links()
        owner = cluster[next(each["node"] for each in down.api("GET", "links/{}") if each["name"] == name)]
        down.channel.connection.close()
        down.connect(next(node for node in cluster.nodes if node is not owner))
        received, sent = [down.consume(), down.consume("shared.q")], [str(number) for number in range(400)]
        for body in sent:
            up.publish("k", body)
            up.publish("shared.q", body, exchange="")
            if body == "200":
                owner.kill()
        expect(received.copy, [sent, sent])
        expect(up.left_by_links, left)
