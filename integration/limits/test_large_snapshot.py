"""A node with little memory catches up by a snapshot of a state that fills a good part of that memory."""

from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, wait_for
from integration.helpers.raw_stream import OK, RawStream, open_stream_ports
from integration.helpers.relayed_mode import not_relayed
from integration.limits.many_messages import capped
from tests.protocols.stream import frames

CAP_BYTES = 320 << 20
STREAMS = [f"part.{number}" for number in range(16)]
NAMES = [f"{number:0255}" for number in range(10_000)]
"""Their offsets take some 70 MiB of memory in all streams together."""


@pytest.mark.long
@not_relayed("the late node must hold a replica")
def test_late_node_installs_a_large_state_without_running_out_of_memory(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, settings={"shards": 1})
    open_stream_ports(cluster)
    late, other, _ = cluster.nodes
    with cluster:
        late.kill()
        with RawStream(other) as client:
            for stream in STREAMS:
                assert client.call(frames.create(1, stream)).code == OK
                client.socket.sendall(b"".join(frames.store_offset(name, stream, 0) for name in NAMES))
                assert client.call(frames.query_offset(1, NAMES[-1], stream)).code == OK
        late.program = capped(CAP_BYTES)
        late.start()
        cluster.wait_ready()
        assert wait_for(lambda: late.metric("warren_snapshot_received_bytes_total") > 30 << 20, READY_S_MAX)
        other.kill()  # the late node is needed for a majority now
        with RawStream(late) as client:
            client.socket.sendall(frames.store_offset(NAMES[0], STREAMS[0], 0))
            for stream in STREAMS:
                assert client.call(frames.query_offset(1, NAMES[-1], stream)).code == OK
        assert late.is_running, late.last_words()
