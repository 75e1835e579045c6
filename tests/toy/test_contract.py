"""The whole contract suite, with the toy as one more row of the table of protocols."""

import ast
import sys
from collections.abc import Callable
from functools import wraps
from importlib import import_module
from pathlib import Path

import pytest

from node.runtime.protocols import PROTOCOLS
from tests.contract import drivers, table
from tests.contract.broker import PASSWORD, USER, VHOST
from tests.contract.conftest import broker, keys_file, oauth_broker, sees, signer, start  # noqa: F401
from tests.contract.driver import Dialect
from tests.contract.test_delivery_limits import subscriber_under  # noqa: F401
from tests.contract.test_mass_closes import ends  # noqa: F401
from tests.contract.test_monitoring import get  # noqa: F401
from tests.contract.test_permissions import limited  # noqa: F401
from tests.toy import core, driver, session

SEEN = {
    "connection.blocked": "nothing",
    "basic.cancel": "no 403",
    "`message_size_bytes_max`": "no 311",
    "it does not finish its handshake": "closed",
    "a running subscription, after its token has expired": "no 403",
}
"""By situation, or by AMQP's cell of the table of guarantees. Otherwise the toy says what AMQP does, as `no CODE`."""


def expected(situation: str, _dialect: Dialect) -> str:
    cell = table.rows()[situation]["AMQP 0-9-1"]
    return (
        SEEN.get(situation)
        or SEEN.get(cell)
        or cell.replace("connection.close", "no").replace("channel.close", "no")
    )


@pytest.fixture
def dialect(monkeypatch: pytest.MonkeyPatch) -> Dialect:
    """A protocol of the product has its driver in tests/contract/drivers/, and its column in the docs."""
    monkeypatch.setitem(PROTOCOLS, "toy", session.TOY)
    monkeypatch.setitem(sys.modules, f"{drivers.__name__}.toy", driver)
    monkeypatch.setattr(table, "expected", expected)
    return driver.DIALECTS[0]


def without_dialects(test: Callable[..., None]) -> Callable[..., None]:
    @wraps(test)
    def copy(**arguments: object) -> None:
        test(**arguments)

    copy.pytestmark = [mark for mark in getattr(test, "pytestmark", []) if mark.args[:1] != ("dialect",)]
    return copy


def is_for_every_protocol(test: Callable[..., None]) -> bool:
    """Some need what only a few protocols have, such as transactions, and some choose their protocols themselves."""
    marks = {
        mark.args[0]: mark.args[1] for mark in getattr(test, "pytestmark", []) if mark.name == "parametrize"
    }
    if "dialect" in marks:
        return {each.protocol for each in marks["dialect"]} >= PROTOCOLS.keys()
    return not marks.keys() & {"protocol", "protocols"}


def copies_of(module: str) -> dict[str, Callable[..., None]]:
    members = vars(import_module(f"tests.contract.{module}"))
    return {
        name: without_dialects(test)
        for name, test in members.items()
        if name.startswith("test_") and is_for_every_protocol(test)
    }


globals().update(
    copy
    for file in sorted(Path(table.__file__).parent.glob("test_*.py"))
    if file.stem != "test_registration"  # it has no client: it compares the product's tables
    if file.stem != "test_remote_backends"  # it has a `broker` of its own, and so a module here
    for copy in copies_of(file.stem).items()
)


def test_a_line_publishes_and_another_consumes(broker) -> None:  # noqa: F811
    client, queues = broker.open(), broker.cores[1].metadata.topology.queues
    client.link.send(f"login {USER} {PASSWORD} {VHOST}\nsub a.*\npub a.b hello%20world\n".encode())
    broker.wait()
    assert ([tuple(each[:2]) for each in client.messages], len(list(queues(VHOST)))) == (
        [("a.b", b"hello world")],
        1,
    )
    client.link.send(b"ack 1\nack 1\n")
    broker.wait()
    assert (client.seen, list(queues(VHOST))) == ("no 503", [])


def test_toy_borrows_nothing_from_another_protocol() -> None:
    for module in (core, session):
        statements = ast.walk(ast.parse(Path(module.__file__).read_text()))
        imported = [ast.unparse(each) for each in statements if isinstance(each, ast.Import | ast.ImportFrom)]
        assert [each for each in imported if "node.protocols" in each] == []
