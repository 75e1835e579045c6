"""Each test that takes `start` or `broker` runs once for each dialect of each protocol that a node serves.

The mark `rotates` leaves some of these runs to `make test-long`.
"""

import logging
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from node.auth.oauth import tokens
from node.runtime.protocols import amqp10
from tests.auth.oauth.signer import AUDIENCE, Signer
from tests.contract import table
from tests.contract.broker import Broker
from tests.contract.client import Client
from tests.contract.driver import Dialect
from tests.contract.drivers import as_params, dialects
from tests.contract.two_processes import TwoProcesses


@pytest.fixture(params=as_params(dialects()), ids=str)
def dialect(request: pytest.FixtureRequest) -> Dialect:
    return request.param


@pytest.fixture
def start(dialect: Dialect, caplog: pytest.LogCaptureFixture) -> Iterator[Callable[..., Broker]]:
    """Starts a cluster with some settings. Whatever a client does, no node may log an error."""
    brokers: list[Broker] = []

    def start(nodes: int = 1, shards: int = 1, **settings: Any) -> Broker:
        brokers.append(Broker(dialect, nodes, settings, shards))
        return brokers[-1]

    yield start
    for broker in brokers:
        broker.close()
    assert [each for each in caplog.get_records("call") if each.levelno >= logging.ERROR] == []


@pytest.fixture
def broker(start: Callable[..., Broker]) -> Broker:
    return start()


@pytest.fixture
def sees(dialect: Dialect, caplog: pytest.LogCaptureFixture) -> Callable[..., None]:
    """Asserts that a client has seen what the table of guarantees says for a situation.

    If it is closed without a word, the log must name it, unless that `is_routine` and hits many clients at once.
    `with_messages`: that it has got any is what it has seen.
    """

    def sees(
        situation: str, client: Client, *, is_routine: bool = False, with_messages: bool = False
    ) -> None:
        if client.seen == "closed" and not is_routine:
            assert re.search(rf"\d:{client.port}\b", "\n".join(caplog.messages)), "the log does not say why"
        seen = "messages" if with_messages and client.messages else client.seen
        assert table.expected(situation, dialect) in (seen, None), f"{situation}: see {table.PAGE.name}"

    return sees


@pytest.fixture(scope="session")
def signer() -> Signer:
    return Signer()


@pytest.fixture(scope="session")
def keys_file(signer: Signer, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return signer.write(tmp_path_factory.mktemp("oauth") / "keys")


@pytest.fixture
def oauth_broker(start: Callable[..., Broker], keys_file: Path, monkeypatch: pytest.MonkeyPatch) -> Broker:
    """It takes the tokens of `signer`, by the clock of its world."""
    broker = start(oauth_resource_server_id=AUDIENCE, oauth_keys_file=keys_file)
    clock = SimpleNamespace(time=lambda: broker.world.now_ms / 1000, monotonic=time.monotonic)
    monkeypatch.setattr(tokens, "time", clock)
    return broker


@pytest.fixture
def node(
    dialect: Dialect, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> Iterator[TwoProcesses]:
    """A node with two processes, for the tests of handovers."""
    monkeypatch.setattr(amqp10, "node_name_of", lambda _member: "n1")
    node = TwoProcesses(dialect, {})
    yield node
    node.close()
    assert [each.message for each in caplog.get_records("call") if each.levelno >= logging.WARNING] == []
