"""Targets of both kinds. No test here can reach any host but this one."""

import os
import secrets
import socket
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import botocore.session
import pytest
from botocore.loaders import create_loader

from node.backup.targets.address import open_target
from node.backup.targets.target import Target
from tests.backup.flaky_store import FlakyStore
from tests.backup.s3_server import ABSENT, BUCKET, ISOLATION, find, s3_server

_loader = cache(create_loader)


@pytest.fixture(autouse=True)
def only_this_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve = socket.getaddrinfo

    def guarded(host: str, *arguments: Any, **options: Any) -> Any:
        assert host == "127.0.0.1", f"a connection to {host} was attempted"
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", guarded)
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in ISOLATION.items():
        monkeypatch.setenv(name, value)


@pytest.fixture(autouse=True)
def shared_service_models(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each new session of botocore would read and parse its description of S3 again."""
    monkeypatch.setattr(botocore.session, "create_loader", _loader)


@pytest.fixture(scope="session")
def s3_variables(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    if not find():
        pytest.skip(ABSENT)
    with s3_server(tmp_path_factory.mktemp("s3")) as variables:
        yield variables


@pytest.fixture
def s3_address(s3_variables: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> str:
    """A new prefix, with characters that a signature can get wrong."""
    for name, value in s3_variables.items():
        monkeypatch.setenv(name, value)
    return f"s3://{BUCKET}/{secrets.token_hex(4)}/a b+ü&%~"


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[FlakyStore]:
    with FlakyStore() as store:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{store.server_port}")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "a")
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "b")
        yield store
        store.shutdown()


@pytest.fixture(params=["folder", "s3"])
def target(request: pytest.FixtureRequest, tmp_path: Path) -> Target:
    is_folder = request.param == "folder"
    return open_target(str(tmp_path / "backups") if is_folder else request.getfixturevalue("s3_address"))
