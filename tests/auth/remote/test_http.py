"""The requests to an HTTP service, and what its answers mean."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.auth.remote.backend import Account, Login, Unavailable
from node.auth.remote.http_service import HttpService
from node.auth.remote.server import RemoteServer
from node.config.settings import load
from node.net.tls.ca import CertificateAuthority
from node.session.access.remote_grant import AccessQuestion
from tests.auth.remote.service import Service

pytestmark = pytest.mark.usefixtures("no_system_cas")

ANNA = Login("anna", "anna-secret")
TOPIC = AccessQuestion("topic", "/", "amq.topic", "write", "a.b")


@pytest.fixture
def service() -> Iterator[Service]:
    with Service() as running:
        yield running


def ask(service: Service, what: Login | AccessQuestion, client_id: str = "", **settings: str) -> Any:
    async def run() -> Any:
        backend = HttpService(load(None, {"auth_backends": "http"} | service.settings | settings))
        try:
            if isinstance(what, Login):
                return await backend.log_in(what)
            return await backend.decide(Account("anna", ("a", "b")), what, address="::1", client_id=client_id)
        finally:
            await backend.close()

    return asyncio.run(run())


@pytest.mark.parametrize("method", ["get", "post"])
def test_requests_are_those_of_rabbitmq(service: Service, method: str) -> None:
    odd = "a&b=c d+%41/ü?#"
    for each in (Login(odd, odd), Login("anna", None, "::1", "/", "c1")):
        ask(service, each, auth_http_method=method)
    for each in (AccessQuestion("vhost", "/"), AccessQuestion("queue", "/", odd, "read"), TOPIC):
        assert ask(service, each, "c1", auth_http_method=method) is True
    who = {"username": "anna", "vhost": "/", "tags": "a b"}
    variables = {"variable_map.client_id": "c1", "variable_map.username": "anna", "variable_map.vhost": "/"}
    topic = {"resource": "topic", "name": "amq.topic", "permission": "write", "routing_key": "a.b"}
    assert {each[0] for each in service.requests} == {method.upper()}
    assert [each[1:] for each in service.requests] == [
        ("user", {"username": odd, "password": odd}),
        ("user", {"username": "anna", "vhost": "/", "client_id": "c1"}),
        ("vhost", who | {"ip": "::1", "client_id": "c1"}),
        ("resource", who | {"resource": "queue", "name": odd, "permission": "read", "client_id": "c1"}),
        ("topic", who | topic | variables),
    ]


@pytest.mark.parametrize(
    ("answer", "tags"),
    [
        ("allow", ()),
        ((201, " Allow  Management monitoring\r\n"), ("management", "monitoring")),
        ("deny", None),
        ("deny allow", None),
        ("allowed", None),
        ("", None),
        ('{"result": "allow"}', None),
        ("allow" + " x" * 5000, None),
        ((403, "allow"), None),
        ((302, "allow"), None),
    ],
    ids=lambda value: str(value)[:20],
)
def test_only_a_plain_yes_allows(service: Service, answer: Any, tags: tuple[str, ...] | None) -> None:
    service.rule = lambda _path, _fields: answer
    assert ask(service, ANNA) == (None if tags is None else Account("anna", tags))
    assert ask(service, TOPIC) is (tags == ())
    assert len(service.requests) == 2


@pytest.mark.parametrize("status", [500, 503, 429])
def test_failure_is_no_answer(service: Service, status: int) -> None:
    service.rule = lambda _path, _fields: (status, "allow")
    with pytest.raises(Unavailable, match=f"status {status}"):
        ask(service, ANNA)


def test_without_its_url_no_topic_is_allowed(service: Service, caplog: pytest.LogCaptureFixture) -> None:
    assert ask(service, TOPIC, auth_http_topic_url="") is False
    assert "auth_http_topic_url is not set" in caplog.text


@pytest.mark.parametrize("url", ["", "http://127.0.0.1/topic"])
def test_a_grant_knows_whether_topics_are_decided(service: Service, url: str) -> None:
    backend = HttpService(
        load(None, service.settings | {"auth_backends": "http", "auth_http_topic_url": url})
    )
    server = RemoteServer(backend, ttl_ms=0, timeout_ms=100, caches_refusals=False)
    assert server.grant(Account("anna"), ANNA).has_topics is bool(url)


def test_url_keeps_its_query(service: Service) -> None:
    ask(service, ANNA, auth_http_method="get", auth_http_user_url=f"{service.url}/user?key=k")
    assert service.requests[0][2] == {"key": "k", "username": "anna", "password": "anna-secret"}


def test_tls_verifies_the_server_and_its_name(tmp_path: Path) -> None:
    ca = CertificateAuthority(tmp_path)
    trusted = {"auth_http_ca_file": str(ca.file)}
    with Service(ca.make("server", ["127.0.0.1"])) as service:
        other_name = {"auth_http_user_url": f"https://localhost:{service.server_port}/user"}
        for settings in ({}, trusted | other_name):
            with pytest.raises(Unavailable, match="check auth_http_ca_file") as raised:
                ask(service, ANNA, auth_http_method="get", **settings)
            assert "anna-secret" not in str(raised.value) and service.requests == []
        assert ask(service, ANNA, **trusted) == Account("anna")
