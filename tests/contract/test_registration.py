"""No protocol gets around the suite, and the table of guarantees says nothing that no test checks."""

import pkgutil
import re
from pathlib import Path

import pytest

import node.protocols
from node.runtime.protocols import PROTOCOLS
from tests.contract import table
from tests.contract.drivers import dialects


def test_each_protocol_is_registered_and_has_a_driver() -> None:
    packages = {module.name for module in pkgutil.iter_modules(node.protocols.__path__) if module.ispkg}
    assert packages == set(PROTOCOLS) == {dialect.protocol for dialect in dialects()}


def test_protocol_without_a_driver_fails_the_suite(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(PROTOCOLS, "unheard_of", PROTOCOLS["mqtt"])
    with pytest.raises(ImportError, match="unheard_of"):
        dialects()


def test_table_has_a_column_for_each_driver() -> None:
    assert {column for row in table.rows().values() for column in row} == {each.column for each in dialects()}


def test_table_has_the_situations_of_the_tests() -> None:
    code = "".join(file.read_text() for file in Path(__file__).parent.glob("test_*.py"))
    assert set(re.findall(r'\bsees\("([^"]+)"', code)) == set(table.rows())
