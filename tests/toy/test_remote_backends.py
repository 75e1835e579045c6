"""The toy inherits logins and permissions by a server."""

from tests.contract.conftest import sees, start  # noqa: F401
from tests.contract.test_remote_backends import broker, server  # noqa: F401
from tests.toy.test_contract import copies_of, dialect  # noqa: F401

globals().update(copies_of("test_remote_backends"))
