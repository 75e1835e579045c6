"""The tests of a module share a cluster, and each has an operator of its own."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.advice.in_use import ClusterInUse
from integration.advice.operator import Operator


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterInUse]:
    with ClusterInUse(tmp_path_factory.mktemp("advice"), nodes=3) as cluster:
        yield cluster


@pytest.fixture
def operator(cluster: ClusterInUse, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Operator:
    monkeypatch.chdir(tmp_path)
    return Operator(cluster, tmp_path)
