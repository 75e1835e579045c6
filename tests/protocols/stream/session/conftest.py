"""The nodes of the contract suite, with a client that has logged in."""

import pytest

from tests.contract.broker import Broker
from tests.contract.conftest import broker, keys_file, oauth_broker, signer, start  # noqa: F401
from tests.contract.driver import Dialect
from tests.contract.drivers.stream import DIALECTS
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import OK, Peer


@pytest.fixture
def dialect() -> Dialect:
    return DIALECTS[0]


@pytest.fixture
def peer(broker: Broker) -> Peer:  # noqa: F811
    """It has created the stream `s`."""
    peer = Peer(broker)
    assert peer.code(f.create, "s") is OK
    return peer
