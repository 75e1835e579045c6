"""The toy inherits handovers between the processes of a node."""

from importlib import import_module

import pytest

from tests.contract.conftest import sees  # noqa: F401
from tests.toy.contract import (
    copies_of,
    dialect,  # noqa: F401
)

pytestmark = pytest.mark.long

globals().update(copies_of("test_handovers"), node=import_module("tests.contract.test_handovers").node)
