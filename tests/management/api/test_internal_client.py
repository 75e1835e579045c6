"""The HTTP API as a client of its own node: during an alarm, when the node closes it, and what it leaves behind."""

import asyncio
import gc
from collections.abc import Callable
from typing import Any

import pytest

from node.connection.lifecycle import Login
from node.errors import ConnectionForced
from node.management.api.internal_client import InProcessConnection
from node.management.api.queue_client import QueueClient
from node.message.properties import BasicProperties
from node.session.flow_control import backpressure
from node.session.interfaces import Output, Write
from tests.leftovers import freeze_heap
from tests.management.api.client import ApiDriver
from tests.node.parts import context_of, session_options_of

PUBLISH = {"properties": {}, "routing_key": "jobs", "payload": "hi", "payload_encoding": "string"}
PATH = "exchanges/%2F/amq.default/publish"


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> ApiDriver:
    monkeypatch.setattr("node.management.api.request.CLIENT_TIMEOUT_S", 3.0)
    driver = ApiDriver()
    driver.alone.declare("jobs")
    return driver


def stored(api: ApiDriver) -> int:
    return len(api("GET", "queues/%2F/jobs/messages").json["messages"])


def with_client(api: ApiDriver, use: Callable[[QueueClient], Any]) -> None:
    async def run() -> None:
        client = QueueClient(api.node.accept, "127.0.0.1", api.node.amqp_options, api.core.now_ms())
        await client.ask(Login("PLAIN", "guest", "right", "/"))
        await use(client)
        client.abort()
        await asyncio.sleep(0)

    asyncio.run(run())


def test_publish_during_an_alarm_is_answered(api: ApiDriver) -> None:
    api.core.frontend.set_shortage("low on disk")
    assert (api("POST", PATH, PUBLISH).status, stored(api)) == (200, 1)


def test_pause_for_a_large_message_does_not_last_as_long_as_the_alarm(api: ApiDriver) -> None:
    async def use(client: QueueClient) -> None:
        body = bytes(session_options_of(api.core).connection_bytes_max + 1)
        assert await client.publish("", "jobs", BasicProperties(), body) == (True, True, ())
        assert not context_of(api.core).gate.paused

    api.core.frontend.set_shortage("low on disk")
    with_client(api, use)


def test_publishes_during_an_alarm_are_bounded(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backpressure, "NEWCOMER_BYTES_MAX", 1)
    api.core.frontend.set_shortage("low on disk")
    first, second = api("POST", PATH, PUBLISH), api("POST", PATH, PUBLISH)
    assert (first.status, second.status, stored(api)) == (200, 503, 1)
    assert second.json["reason"].startswith("low on disk")
    third = api("POST", "mqtt/publish/%2F", {"topic": "a", "payload": "on"})
    assert (third.status, third.json["reason"]) == (503, second.json["reason"])


def test_client_may_log_out_while_the_node_closes_it(api: ApiDriver) -> None:
    async def use(client: QueueClient) -> None:
        await client.publish("", "jobs", BasicProperties(), b"hi")
        assert await client.get("jobs")
        api.core.frontend.close_all("the node stops")
        with pytest.raises(ConnectionForced, match="the node stops"):
            await client.log_out()

    with_client(api, use)
    assert stored(api) == 1


def test_close_does_not_replace_the_answer_before_it(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    """The caller would send a stored message again."""
    assert api("POST", "bindings/%2F/e/amq.topic/q/jobs", {"routing_key": "a"}).status == 201
    carry_out, writes = api.alone.carry_out, []

    def close_at_the_ack(outputs: list[Output]) -> None:
        writes.extend(each for each in outputs if isinstance(each, Write))
        if len(writes) == 2:  # the first is for the login
            api.core.frontend.close_all("the node stops")
        carry_out(outputs)

    monkeypatch.setattr(api.alone, "carry_out", close_at_the_ack)
    assert api("POST", "mqtt/publish/%2F", {"topic": "a", "payload": "on"}).json == {"routed": True}


def test_requests_leave_nothing_to_the_collector(api: ApiDriver) -> None:
    """It hardly ever runs, and a refused message may be large."""

    async def publish_too_late(client: QueueClient) -> None:
        client.abort()
        try:  # noqa: SIM105 - `pytest.raises` keeps the traceback
            await client.publish("", "jobs", BasicProperties(), b"hi")
        except ConnectionForced:
            pass

    gc.disable()
    freeze_heap()
    try:
        assert api("POST", PATH, PUBLISH).status == 200
        assert api("POST", "exchanges/%2F/none/publish", PUBLISH).status == 400
        assert api("POST", "mqtt/publish/%2F", {"topic": "a", "payload": "on"}).status == 200
        with_client(api, publish_too_late)
        assert [each for each in gc.get_objects() if isinstance(each, InProcessConnection)] == []
    finally:
        gc.enable()
