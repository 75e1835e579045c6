"""One node behind OpenLDAP and an HTTP service, used with pika, paho and the HTTP API."""

import json
import signal
import ssl
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pika
import pytest
from pika.exceptions import ChannelClosedByBroker, ProbableAccessDeniedError, ProbableAuthenticationError

from integration.harness import ANSWER_S_MAX, HOST, Node, wait_for
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Closed, Device, Refused
from tests.auth.remote.service import Service, by_name
from tests.auth.remote.slapd import GROUPS, PEOPLE, READER, Slapd, running_slapd

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")

OWN = '{match, "${name}", "^(${username}[.]|amq[.]|mqtt-)"}'


@pytest.fixture(scope="module")
def slapd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Slapd]:
    with running_slapd(tmp_path_factory.mktemp("slapd")) as server:
        yield server


@pytest.fixture(scope="module")
def running_service() -> Iterator[Service]:
    with Service() as server:
        yield server


@pytest.fixture
def service(running_service: Service) -> Iterator[Service]:
    running_service.requests.clear()
    yield running_service
    running_service.rule = by_name


@pytest.fixture(scope="module")
def cluster(
    tmp_path_factory: pytest.TempPathFactory, slapd: Slapd, running_service: Service
) -> Iterator[MqttCluster]:
    settings = running_service.settings | {
        "auth_backends": ["internal", "ldap", "http"],
        "auth_http_method": "get",
        "auth_cache_ttl_ms": 0,
        "ldap_servers": [slapd.tls_url],
        "ldap_ca_file": str(slapd.ca_file),
        "ldap_user_dn_pattern": f"uid=${{username}},{PEOPLE}",
        "ldap_query_bind": READER,
        "ldap_query_password": "reader-secret",
        "ldap_vhost_query": f'{{in_group, "cn=shop,{GROUPS}"}}',
        "ldap_resource_query": f"{{'and', [{OWN}, {{in_group, \"cn=shop,{GROUPS}\"}}]}}",
        "ldap_topic_query": '{match, "${routing_key}", "^${username}[.]"}',
        "ldap_tag_queries": f'[{{management, {{in_group, "cn=admins,{GROUPS}"}}}}]',
        "mqtt_certificate_login": True,
        "log_level": "debug",
    }
    with MqttCluster(tmp_path_factory.mktemp("backends"), settings, nodes=1) as nodes:
        yield nodes
        log = nodes.nodes[0].log()
    assert "-secret" not in log and "Traceback" not in log


@pytest.fixture
def node(cluster: MqttCluster) -> Node:
    return cluster.nodes[0]


def login(user: str) -> tuple[str, str]:
    return user, f"{user}-secret"


def connect(node: Node, user: str, password: str | None = None) -> pika.BlockingConnection:
    credentials = pika.PlainCredentials(user, login(user)[1] if password is None else password)
    return pika.BlockingConnection(pika.ConnectionParameters(HOST, node.amqp, "/", credentials))


def api(node: Node, user: str, path: str, method: str = "GET", body: object = None) -> Any:
    """The answer, or the status of an error."""
    data = None if body is None else json.dumps(body).encode()
    answer = fetch(node, user, f"api/{path}", method, data)
    return answer if isinstance(answer, int) else json.loads(answer or "null")


def fetch(
    node: Node, user: str, path: str, method: str = "GET", data: bytes | None = None, **headers: str
) -> bytes | int:
    headers["Authorization"] = f"Basic {b64encode(':'.join(login(user)).encode()).decode()}"
    request = urllib.request.Request(f"http://{HOST}:{node.http}/{path}", data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=ANSWER_S_MAX) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as error:
        error.close()
        return error.code


@pytest.mark.parametrize(
    ("user", "forbidden"), [("ben", "anna.q"), ("robot", "private")], ids=["ldap", "http"]
)
def test_amqp(node: Node, user: str, forbidden: str) -> None:
    queue = f"{user}.q"
    with connect(node, user) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare(queue)
        channel.queue_bind(queue, "amq.topic", f"{user}.#")
        channel.basic_publish("amq.topic", f"{user}.1", b"hello", pika.BasicProperties(user_id=user))
        assert channel.basic_get(queue, auto_ack=True)[2] == b"hello"
        connection.update_secret("another", "rotation")
        copy = pika.BasicProperties(headers={"BCC": [forbidden]})
        for code, act in (
            (403, lambda channel: channel.queue_declare(forbidden)),
            (403, lambda channel: channel.basic_consume(forbidden, print)),
            (403, lambda channel: channel.queue_bind(queue, "amq.topic", forbidden)),
            (403, lambda channel: channel.basic_publish("amq.topic", forbidden, b"")),
            (403, lambda channel: channel.basic_publish("amq.topic", f"{user}.1", b"", copy)),
            (
                406,
                lambda channel: channel.basic_publish("", queue, b"", pika.BasicProperties(user_id="guest")),
            ),
        ):
            channel = connection.channel()
            channel.confirm_delivery()
            with pytest.raises(ChannelClosedByBroker) as closed:
                act(channel)
            assert closed.value.reply_code == code
    for password in ("wrong", ""):
        with pytest.raises(ProbableAuthenticationError):
            connect(node, user, password)


def test_user_outside_the_group_enters_no_vhost(node: Node) -> None:
    with pytest.raises(ProbableAccessDeniedError):
        connect(node, "reader")
    with pytest.raises(Refused, match="Not authorized"):
        Device(node, login=login("reader"))


@pytest.mark.parametrize("user", ["ben", "robot"], ids=["ldap", "http"])
def test_mqtt_keeps_its_session_and_sends_its_will(node: Node, user: str) -> None:
    with Device(node, f"kept-{user}", is_persistent=True, login=login(user)) as device:
        assert (device.subscribe(f"{user}/+"), device.subscribe("private/#")) == (
            "Granted QoS 1",
            "Not authorized",
        )
    with pytest.raises(Refused, match="Not authorized"):
        Device(node, login=login(user), will=("private", b""))
    with Device(node, "mortal", login=login(user), will=(f"{user}/will", b"gone")) as mortal:
        assert (mortal.publish(f"{user}/1", b"kept"), mortal.publish("private", b"")) == (
            "Success",
            "Not authorized",
        )
        Device(node, "mortal", login=login(user)).close()
    with Device(node, f"kept-{user}", is_persistent=True, login=login(user)) as device:
        assert device.is_session_present
        assert device.payloads(2) == [b"kept", b"gone"]


def test_service_learns_the_client_id_and_the_filter_as_a_routing_key(node: Node, service: Service) -> None:
    with Device(node, "c7", login=login("robot")) as device:
        device.subscribe("a.b/+/#")
    fields = {path: each for _, path, each in service.requests}
    assert fields["user"] == {
        "username": "robot",
        "password": "robot-secret",
        "vhost": "/",
        "client_id": "c7",
    }
    assert (fields["vhost"]["ip"], fields["topic"]["routing_key"]) == (HOST, "a.b.*.#")


def test_failing_service_costs_a_persistent_session_no_filter(node: Node, service: Service) -> None:
    def resume() -> Device:
        return Device(node, "patient", is_persistent=True, login=login("robot"))

    with resume() as device:
        device.subscribe("news")
    service.rule = lambda path, fields: (503, "") if path == "topic" else by_name(path, fields)
    with pytest.raises((Refused, Closed)):
        resume()
    service.rule = by_name
    with resume() as device:
        device.publish("news", b"still")
        assert device.message().payload == b"still"


def test_client_id_goes_to_whom_the_server_allows_it(node: Node, service: Service) -> None:
    with Device(node, "moved", is_persistent=True, login=login("robot")) as device:
        device.subscribe("news")
    service.rule = lambda path, fields: (
        "deny" if fields.get("permission") == "configure" else by_name(path, fields)
    )
    with pytest.raises(Refused, match="Not authorized"):
        Device(node, "moved", is_persistent=True, login=login("android"))
    service.rule = by_name
    with Device(node, "moved", is_persistent=True, login=login("android")) as device:
        assert not device.is_session_present


def test_certificate_names_a_user_of_the_directory(cluster: MqttCluster, node: Node) -> None:
    context = ssl.create_default_context(cafile=cluster.ca.file)
    context.load_cert_chain(*cluster.ca.make("ben"))
    with Device(node, listener="mqtts", tls=context) as device:
        assert (device.subscribe("ben/#"), device.subscribe("anna/#")) == ("Granted QoS 1", "Not authorized")


def test_http_api(node: Node) -> None:
    node.api("PUT", "vhosts/private")
    node.api("PUT", "queues/%2F/private", {})
    assert api(node, "anna", "whoami") == {"name": "anna", "tags": ["management"]}
    assert [api(node, user, "whoami") for user in ("ben", "robot")] == [401, 401]
    assert [each["name"] for each in api(node, "clerk", "vhosts")] == ["/"]
    assert [each["vhost"] for each in api(node, "boss", "whoami/permissions")] == ["/"]
    assert (api(node, "clerk", "queues/private"), api(node, "clerk", "users")) == (401, 401)
    assert api(node, "boss", "vhosts/new", "PUT") is None
    for user in ("anna", "clerk"):
        assert [api(node, user, f"queues/%2F/{name}", "PUT", {}) for name in ("anna.q", "private")] == [
            None,
            401,
        ]
        assert api(node, user, "queues/%2F/private/messages") == 401
        assert api(node, user, "queues/%2F/anna.q/messages") != 401
        allowed = api(node, user, "whoami/permissions/%2F", "POST", {"names": ["anna.q", "private"]})
        assert allowed["read"] == ["anna.q"]


def test_retained_messages_over_http_follow_the_topics(node: Node) -> None:
    with Device(node) as device:
        for topic in ("anna/state", "ben/state"):
            device.publish(topic, b"on", retain=True)
    listed = api(node, "anna", "mqtt/retained/%2F?filter=anna/%23")
    assert [each["topic"] for each in listed["items"]] == ["anna/state"]
    assert [api(node, "anna", f"mqtt/retained/%2F{rest}") for rest in ("", "/ben%2Fstate")] == [401, 401]
    assert [each["level"] for each in api(node, "anna", "mqtt/topics/%2F")["items"]] == ["anna"]


def test_live_view_needs_an_allowed_filter(node: Node) -> None:
    views = {"mqtt/tap/%2F": {"filter": "anna/#"}, "exchanges/%2F/amq.topic/tap": {"routing_key": "anna.#"}}
    for number, (path, wanted) in enumerate(views.items()):
        assert api(node, "anna", path, "POST", {"id": f"all{number}"}) == 401
        api(node, "anna", path, "POST", {"id": f"own{number}"} | wanted)
        with Device(node) as device:
            for topic in ("ben/live", "anna/live"):
                device.publish(topic, b"now")
        assert len(api(node, "anna", path, "POST", {"id": f"own{number}"} | wanted)["messages"]) == 1


def test_frozen_directory_holds_nobody_who_is_in(node: Node, slapd: Slapd) -> None:
    with connect(node, "ben") as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("ben.busy")
        channel.basic_publish("", "ben.busy", b"")

        def publishes_until_the_log_tells() -> bool:
            channel.basic_publish("", "ben.busy", b"")
            return "the LDAP server has failed" in node.log()

        slapd.process.send_signal(signal.SIGSTOP)
        try:
            assert wait_for(publishes_until_the_log_tells, ANSWER_S_MAX)
            connect(node, "guest", "guest").close()
        finally:
            slapd.process.send_signal(signal.SIGCONT)
        channel.basic_publish("", "ben.busy", b"")


@pytest.mark.parametrize("failing", ["user", "vhost", "resource"])
def test_http_api_says_503_while_the_service_fails(node: Node, service: Service, failing: str) -> None:
    node.api("PUT", "queues/%2F/open", {})
    service.rule = lambda path, fields: (500, "") if path == failing else by_name(path, fields)
    assert api(node, "clerk", "queues/%2F/open/messages") == 503
    assert api(node, "clerk", "queues/%2F/open", "PUT", {}) == 503
    if failing != "resource":
        assert api(node, "clerk", "queues") == 503, "and not an empty list"
        rule = service.rule
        service.rule = lambda path, fields: (
            "allow monitoring" if path == "user" != failing else rule(path, fields)
        )
        assert fetch(node, "clerk", "metrics/per-object", "GET", None, Via="1.1 proxy") == 503


def test_administrator_reads_no_messages_in_a_closed_vhost(node: Node, service: Service) -> None:
    node.api("PUT", "queues/%2F/open", {})
    service.rule = lambda path, fields: "deny" if path == "vhost" else by_name(path, fields)
    assert api(node, "boss", "queues/%2F/open")["name"] == "open"
    assert api(node, "boss", "queues/%2F/open/messages") == 401
    assert api(node, "boss", "mqtt/retained/%2F") == 401
    assert api(node, "boss", "exchanges/%2F/amq.fanout/tap", "POST", {"id": "a"}) == 401
