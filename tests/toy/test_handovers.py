"""The toy inherits handovers between the processes of a node."""

import pytest

from tests.contract.conftest import node, sees  # noqa: F401
from tests.toy.contract import (
    copies_of,
    dialect,  # noqa: F401
)

pytestmark = pytest.mark.long

globals().update(copies_of("test_handovers"))
