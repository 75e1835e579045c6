"""Makes the tests of the contract suite run with the toy as their protocol."""

import sys
from collections.abc import Callable
from functools import wraps
from importlib import import_module

import pytest

from node.runtime.protocols import PROTOCOLS
from tests.contract import drivers, table
from tests.contract.driver import Dialect
from tests.toy import driver, session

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


def without_dialects(test: Callable[..., None], marks: list[pytest.Mark]) -> Callable[..., None]:
    @wraps(test)
    def copy(**arguments: object) -> None:
        test(**arguments)

    copy.pytestmark = [mark for mark in marks if mark.args[:1] != ("dialect",)]
    return copy


def is_for_every_protocol(marks: list[pytest.Mark]) -> bool:
    """Some need what only a few protocols have, such as transactions, and some choose their protocols themselves."""
    values = {mark.args[0]: mark.args[1] for mark in marks if mark.name == "parametrize"}
    if "dialect" in values:
        dialects = [each if isinstance(each, Dialect) else each.values[0] for each in values["dialect"]]
        return {each.protocol for each in dialects} >= PROTOCOLS.keys()
    return not values.keys() & {"protocol", "protocols"}


def copies_of(module: str) -> dict[str, Callable[..., None]]:
    """Each copy has the marks of its file too."""
    members = vars(import_module(f"tests.contract.{module}"))
    of_file = members.get("pytestmark", [])
    of_file = [each.mark for each in (of_file if isinstance(of_file, list) else [of_file])]
    return {
        name: without_dialects(test, marks)
        for name, test in members.items()
        if name.startswith("test_")
        and is_for_every_protocol(marks := of_file + getattr(test, "pytestmark", []))
    }
