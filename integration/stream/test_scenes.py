"""Each stream client uses the protocol's features, on one node and on five behind HAProxy."""

from collections.abc import Iterator

import pytest

from integration.stream.clients import CLIENTS, installed
from integration.stream.cluster import StreamCluster, behind_haproxy, read_over_amqp, stream_port

pytestmark = pytest.mark.long

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
ONLY_GZIP = ("python", "javascript")
SCENES = """\
first: a b c d
offset: c d
last: d
time: d
next: e
stored offset: 2
deduplicated: 1 2 3
filtered: eu2 eu4
active: a
successor: b
super stream: 30 from 3 partitions
"""


@pytest.fixture(scope="module", params=["alone", "balanced"])
def broker(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[StreamCluster, int]]:
    """The cluster, and the port for its clients."""
    directory = tmp_path_factory.mktemp("stream")
    if request.param == "balanced":
        with behind_haproxy(directory) as balanced:
            yield balanced, balanced.port
    else:
        with StreamCluster(directory, nodes=1) as cluster:
            yield cluster, stream_port(cluster.nodes[0])
            assert cluster.tracebacks() == []


@pytest.mark.parametrize("name", CLIENTS)
def test_scenes(broker: tuple[StreamCluster, int], name: str) -> None:
    cluster, port = broker
    unpacked = [codec for codec in CODECS[: 2 if name in ONLY_GZIP else None] for _ in range(2)]
    seen = installed(name).play({"NAME": name, "PORT": str(port)})
    assert seen == f"compressed: {' '.join(unpacked)}\n{SCENES}"
    assert read_over_amqp(cluster.nodes[-1], f"{name}.compressed", len(unpacked)) == unpacked
