"""A stream that was written message by message is merged between two backups, and restored with its offsets."""

from itertools import islice
from pathlib import Path

import pytest
from pika.adapters.blocking_connection import BlockingChannel

from integration.backup.commands import FEW_SHARDS, api_url, channel_of, restored, succeed
from integration.harness import ANSWER_S_MAX, Cluster
from node.backup.manifest import Manifest

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

BODIES = [b"%d." % number * 1_000 for number in range(400)]


def read(channel: BlockingChannel, name: str, count: int) -> list[tuple[int, bytes]]:
    arguments = {"x-stream-offset": "first", "x-stream-consumer": name}
    deliveries = channel.consume("events", arguments=arguments, inactivity_timeout=ANSWER_S_MAX)
    return [(head.headers["x-stream-offset"], body) for _, head, body in islice(deliveries, count)]


def test_merged_stream_is_restored_with_its_stored_offsets(tmp_path: Path) -> None:
    target, expected = tmp_path / "backups", list(enumerate(BODIES))
    with (
        Cluster(tmp_path / "old", nodes=1, settings=FEW_SHARDS) as old,
        channel_of(old.nodes[0].url) as channel,
    ):
        url = {"WARREN_URL": api_url(old.nodes[0])}
        channel.queue_declare("events", durable=True, arguments={"x-queue-type": "stream"})
        for body in BODIES[:50]:
            channel.basic_publish("", "events", body)
        succeed("backup", target, variables=url)
        channel.basic_qos(prefetch_count=50)
        assert read(channel, "billing", 50) == expected[:50]
        channel.basic_ack(30, multiple=True)
        for body in BODIES[50:]:
            channel.basic_publish("", "events", body)
        assert "400 messages" in succeed("backup", target, variables=url)
    manifest = Manifest.model_validate_json(max(target.rglob("*.json")).read_bytes())
    assert sum(part.records for group in manifest.groups for part in group.live) < 200, "entries were merged"
    assert "400 messages in 1 queue" in succeed("backup", "verify", target)
    with restored(tmp_path / "new", target, 1) as new:
        with channel_of(new.nodes[0].url) as channel:
            channel.basic_publish("", "events", b"new")
            *kept, (offset, body) = read(channel, "billing", 371)
            assert (kept, body) == (expected[30:], b"new")
            assert offset > 10**15, "the original may have given out the next ones"
        with channel_of(new.nodes[0].url) as channel:
            assert read(channel, "audit", 401) == [*expected, (offset, body)]
