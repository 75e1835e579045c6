"""A cluster's own export always imports, over HTTP, by the command and at the start, and nothing differs then."""

import asyncio
import json
import os
import random
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from node.broker.metadata import changes
from node.broker.metadata.policies.parameter import JsonText
from node.cli import split_definitions
from node.config.settings import ConfigError
from node.config.textfile import TextError
from node.limits import ARGUMENT_VALUES_MAX, DESCRIPTION_SIZE_MAX, PARAMETER_DEPTH_MAX
from node.management.api import request_body
from node.management.api import server as api_server
from node.management.api.resources.config.definitions import DefinitionsBody
from node.management.http import server as http
from node.message import field_types as p
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.management.api.definitions import at_the_start, by_command
from tests.management.api.sockets import http_server
from tests.management.api.stored_state import assert_export_imports, nested, stored

VALUES: list[Any] = [
    None, True, False, 0, 1, 1.0, -0.0, "1", "True", "nan", "", "\0é\U0001f407", b"", b"1", b"\xff", b"\xfe",
    p.LongstrBytes(b"\xff"), p.Byte(1), p.UnsignedByte(1), p.Short(1), p.UnsignedShort(1), p.UnsignedInt(1), p.Long(1),
    -(1 << 63), p.Timestamp(1), p.Timestamp((1 << 64) - 1), p.Float(0.1), p.Decimal(1, 1), [1, 1], float("nan"),
    float("inf"), 5e-324, [], {}, [[b"\x80"]], {"": None}, nested(p.TABLE_DEPTH_MAX - 1, b"\xff"),
]  # fmt: skip
NAMES = ["n", " ", "\0", "a/b%2F", "..", "é" * 127, "x" * 255, '"\\', "\U0001f407"]
PATH_NAMES = ["n", "%FF", "%00%0A", "%ED%A0%80", "%C3%A9" * 255, "a%2Cb"]


def filled(seed: int) -> ApiDriver:
    """A node with odd things, each of which came by AMQP or by HTTP."""
    chance, api = random.Random(seed), ApiDriver()
    client = api.connect()

    def table() -> dict[str, Any]:
        return {chance.choice(NAMES): chance.choice(VALUES) for _ in range(chance.randrange(3))}

    for name in chance.sample(NAMES, 4):
        client.call(
            m.QueueDeclare(queue=name, durable=chance.random() < 0.5, arguments=table()), m.QueueDeclareOk
        )
        client.call(m.ExchangeDeclare(exchange=name, type="headers", arguments=table()), m.ExchangeDeclareOk)
        client.call(m.ExchangeBind(destination=name, source="amq.topic", arguments=table()), m.ExchangeBindOk)
    for value in chance.sample(VALUES, len(VALUES)):
        client.call(m.QueueBind(queue=name, exchange=name, arguments={"k": value}), m.QueueBindOk)
    largest = {"text": "x" * 120_000, "wide": [None] * (ARGUMENT_VALUES_MAX - 2)}
    client.call(m.QueueDeclare(queue="large", arguments=largest), m.QueueDeclareOk)
    client.call(m.QueueDeclare(queue="", arguments={"x-name-prefix": "made-"}), m.QueueDeclareOk)
    assert api("PATCH", "queues/%2F/large", {"arguments": {"x-max-length": 7}}).status == 204
    name = chance.choice(PATH_NAMES)
    policy = {"pattern": "é", "definition": {"ha-params": [float("nan"), "\udc80", 1 << 40]}, "priority": -5}
    for path, body in (
        (f"vhosts/{name}", {"description": "\udcff" * DESCRIPTION_SIZE_MAX, "tags": ["b", "a"]}),
        (f"users/{name}", {"tags": "z, \udcff", "password_hash": ""}),
        (f"permissions/{name}/{name}", {"configure": "", "write": "é", "read": ".*"}),
        (f"policies/{name}/{name}", policy),
        (f"operator-policies/{name}/{name}", {"pattern": "", "definition": {"max-length": 1 << 40}}),
        (f"parameters/{name}/{name}/{name}", {"value": nested(PARAMETER_DEPTH_MAX, "\ud800")}),
        (f"global-parameters/{name}", {"value": [10**400, 1.0, True, None]}),
    ):
        assert api("PUT", path, body).status == 201, path
    return api


def by_http(api: ApiDriver, file: Path) -> None:
    answer = api("POST", "definitions", file.read_bytes())
    assert answer.status == 204 or answer.json["left_out"] == []


def exported(api: ApiDriver, folder: Path) -> Path:
    file = folder / "definitions.json"
    file.write_bytes(api("GET", "definitions").body)
    return file


WAYS = [by_http, at_the_start, by_command]


@pytest.mark.parametrize("seed", range(int(os.environ.get("ODD_SEEDS", "1"))))
def test_odd_things_come_back_the_same(seed: int, tmp_path: Path) -> None:
    api = filled(seed)
    file = exported(api, tmp_path)
    json.loads(file.read_bytes(), parse_constant=pytest.fail)  # NaN is no JSON
    for way in WAYS:
        other = ApiDriver()
        way(other, file)
        assert stored(other) == stored(api), way.__name__
    assert_export_imports(api)


def test_what_a_release_stored_above_the_limits_comes_back() -> None:
    api, wide = ApiDriver(), {"k": [None] * 20_000}
    declare = changes.declare_queue(
        0, "/", "q", durable=True, exclusive=False, auto_delete=False, arguments=wide, group=1, session=0
    )
    api.core.submit(0, declare)
    api.core.submit(0, changes.bind_queue(0, "/", "q", "amq.headers", "", wide, 0))
    for depth in (PARAMETER_DEPTH_MAX + 1, 985):
        api.core.submit(0, changes.set_parameter(0, "", "", str(depth), JsonText("[" * depth + "]" * depth)))
    api.alone.turn()
    assert len(api("GET", "global-parameters").json) == 2
    assert_export_imports(api)
    api.connect().call(m.QueueUnbind(queue="q", exchange="amq.headers", arguments=wide), m.QueueUnbindOk)
    assert stored(api)["bindings"] == []


@pytest.mark.parametrize("way", [by_http, by_command])
def test_export_above_the_limits_of_a_body_imports(
    way: Callable[[ApiDriver, Path], None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    api, other = filled(0), ApiDriver()
    file = exported(api, tmp_path)
    monkeypatch.setattr(http, "BODY_BYTES_MAX", 1000)
    monkeypatch.setattr(request_body, "VALUES_OF_ADMINISTRATOR_MAX", 10)
    monkeypatch.setattr(split_definitions, "UNSPLIT_VALUES_MAX", 10)
    monkeypatch.setattr(split_definitions, "PART_VALUES_MAX", 100)
    way(other, file)
    assert stored(other) == stored(api)


def test_parts_follow_the_order_of_an_import() -> None:
    assert (
        list(split_definitions.SECTION_ORDER)
        == list(DefinitionsBody.model_fields)
        == [name for name in ApiDriver()("GET", "definitions").json if name in DefinitionsBody.model_fields]
    )


def test_file_without_exact_types_adds_no_second_binding() -> None:
    api = ApiDriver()
    api.alone.declare("q")
    api.connect().call(
        m.QueueBind(queue="q", exchange="amq.headers", arguments={"k": p.Long(1)}), m.QueueBindOk
    )
    export, before = api("GET", "definitions").json, stored(api)
    del export["bindings"][0]["warren_arguments"]
    assert api("POST", "definitions", export).status == 204
    assert stored(api) == before


def test_edited_arguments_count_and_the_others_keep_their_exact_types() -> None:
    api, copy = ApiDriver(), ApiDriver()
    arguments = {"x-max-length": p.Long(1), "x-expires": p.Long(9_000), "tag": b"\xff"}
    api.connect().call(m.QueueDeclare(queue="q", arguments=arguments), m.QueueDeclareOk)
    export = api("GET", "definitions").json
    export["queues"][0]["arguments"] |= {"x-max-length": 2, "x-message-ttl": "1s"}
    del export["queues"][0]["arguments"]["x-expires"]
    copy("POST", "definitions", export)
    record = copy.core.metadata.topology.queue("/", "q")
    assert record is not None
    assert dict(record.arguments) == {"x-max-length": 2, "x-message-ttl": 1_000, "tag": b"\xff"}


@pytest.mark.parametrize("depth", [101, 100_000])
def test_deep_file_is_refused_in_one_line(depth: int, tmp_path: Path) -> None:
    file = tmp_path / "deep.json"
    file.write_text('{"a":' * depth + "1" + "}" * depth)
    with pytest.raises(ConfigError, match=r"deep|recursion"):
        at_the_start(ApiDriver(), file)
    with pytest.raises(TextError, match="nested deeper than 100"):
        by_command(ApiDriver(), file)


def test_import_outlasts_the_time_limit_of_other_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    async def visit() -> bytes:
        async with http_server(ApiDriver()) as url:
            port = int(url.rpartition(":")[2])
            login = b64encode(b"guest:right").decode()
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            head = f"POST /api/definitions HTTP/1.1\r\nHost: here\r\nAuthorization: Basic {login}\r\n"
            writer.write(f"{head}Content-Length: 2\r\n\r\n{{".encode())
            await reading.wait()
            monkeypatch.setattr(http, "CLIENT_WAIT_S_MAX", 0.0)
            other_reader, other_writer = await asyncio.open_connection("127.0.0.1", port)
            assert await other_reader.read() == b""
            writer.write(b"}")
            answer = await reader.readline()
            writer.close()
            other_writer.close()
            return answer

    async def read(*arguments: Any) -> Any:
        reading.set()
        return await request_body.read_content(*arguments)

    reading = asyncio.Event()
    monkeypatch.setattr(api_server, "read_content", read)
    monkeypatch.setattr(http, "SWEEP_S", 0.01)
    assert b"204" in asyncio.run(visit())


def test_every_value_can_be_shown() -> None:
    api = ApiDriver()
    client, table = api.connect(), {str(number): value for number, value in enumerate(VALUES)}
    client.call(m.QueueDeclare(queue="q", arguments=table), m.QueueDeclareOk)
    client.call(m.ExchangeDeclare(exchange="e", type="headers", arguments=table), m.ExchangeDeclareOk)
    client.call(m.QueueBind(queue="q", exchange="e", arguments=table), m.QueueBindOk)
    client.publish("q", b"one", b"two", headers=table)
    got = api("POST", "queues/%2F/q/get", {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"})
    client.send(1, m.BasicConsume(queue="q", arguments=table))
    paths = ["queues/%2F/q", "queues/%2F/q/messages", "exchanges/%2F/e", "vhosts/%2F/topology"]
    for name in ("queues", "exchanges", "bindings", "consumers"):
        paths += [f"{name}?sort=arguments", f"{name}?format=csv&columns=arguments"]
    answers = {"get": got} | {path: api("GET", path) for path in paths}
    assert [path for path, answer in answers.items() if answer.status != 200] == []
    for path in [path for path in answers if "csv" not in path]:
        json.loads(answers[path].body, parse_constant=pytest.fail)
