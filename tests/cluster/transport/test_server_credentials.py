"""What the cluster port tells gRPC about its certificate."""

from types import SimpleNamespace

import grpc
import pytest

from cluster.transport import channels


def test_grpc_gets_a_certificate_only_when_it_has_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    """It got one for each connection, and a node crashed when several peers connected at once."""
    monkeypatch.setattr(grpc, "ssl_server_certificate_configuration", lambda pairs, ca: (pairs, ca))
    monkeypatch.setattr(grpc, "dynamic_ssl_server_credentials", lambda first, fetch, **_: (first, fetch))
    current = SimpleNamespace(content=(b"old", b"key", b"ca"))
    first, fetch = channels._credentials(current)
    assert (first, fetch()) == (([(b"key", b"old")], b"ca"), None)
    current.content = (b"new", b"key", b"ca")
    assert (fetch(), fetch()) == (([(b"key", b"new")], b"ca"), None)
