"""The toy inherits logins and permissions by a server."""

import pytest

from tests.contract.conftest import sees, start  # noqa: F401
from tests.contract.remote_backend import (
    broker,  # noqa: F401
    server,  # noqa: F401
)
from tests.toy.contract import (
    copies_of,
    dialect,  # noqa: F401
)

pytestmark = pytest.mark.long

globals().update(copies_of("test_remote_backends"))
