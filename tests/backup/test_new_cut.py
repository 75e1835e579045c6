"""A stream that ends while the target is waited for is followed by a new cut, which sends only the rest."""

import contextlib
import io
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.backup.stream import Header, Record, encode
from node.backup import parts
from node.backup.catalog import Catalog
from node.backup.errors import BackupError, StreamDropped
from node.backup.take import CUT_ATTEMPTS_MAX
from node.backup.targets.address import open_target
from node.cli import backups as backup_commands
from tests.backup.fake_cluster import FakeCluster, Notes, stored_entries


@pytest.mark.parametrize("has_previous", [False, True])
def test_stored_messages_are_not_sent_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_previous: bool
) -> None:
    monkeypatch.setattr(parts, "PART_BYTES", 10_000)
    cluster, target = FakeCluster(), open_target(str(tmp_path))
    cluster.publish(20)
    cluster.lost = {5, 25, 54}
    earlier = [cluster.backup(target)] if has_previous else []
    cluster.publish(35)

    def drop_once() -> None:
        cluster.before_end, cluster.sent = lambda: None, 0
        cluster.consume(range(1, 4))
        cluster.publish(5)
        raise StreamDropped("the connection has ended")

    cluster.before_end = drop_once
    manifest = cluster.backup(target)
    assert 5 < cluster.sent < 15
    assert stored_entries(target, manifest) == cluster.entries()
    assert (manifest.groups[1].lost, manifest.is_incremental) == ((5, 25, 54), has_previous)
    assert manifest.added_bytes > 35_000
    listed = {part.name for each in (*earlier, manifest) for part in each.parts()}
    assert {name for name in target.files() if name.startswith("parts/")} == listed


def test_new_cuts_are_bounded(tmp_path: Path) -> None:
    def drop() -> None:
        raise StreamDropped("the connection has ended")

    cluster, target = FakeCluster(), open_target(str(tmp_path))
    cluster.before_end = drop
    with pytest.raises(StreamDropped):
        cluster.backup(target)
    assert (len(cluster.notes), Catalog(target).files) == (CUT_ATTEMPTS_MAX - 1, {})


@pytest.mark.parametrize(("wait_s", "kind"), [(0, BackupError), (120, StreamDropped)])
def test_only_a_stream_that_has_waited_counts_as_dropped(
    monkeypatch: pytest.MonkeyPatch, wait_s: int, kind: type
) -> None:
    now_s = 0
    monkeypatch.setattr(backup_commands, "time", SimpleNamespace(monotonic=lambda: now_s))
    response = contextlib.nullcontext(io.BytesIO(encode(Header.of([]))))
    api: Any = SimpleNamespace(stream=lambda *_, **__: response, target=SimpleNamespace(where="n1"))
    records: Iterator[Record]
    with backup_commands.ApiSource(api, Notes()).cut(None, {}) as records:
        next(records)
        now_s += wait_s
        with pytest.raises(BackupError, match="broke off") as raised:
            next(records)
    assert raised.type is kind
