"""A standby for a cluster in use."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from integration.advice.in_use import ClusterInUse
from integration.harness import HOST, READY_S_MAX, wait_for

STANDBY = {"standby_interval_ms": 200, "standby_age_s_max": 2}


@contextmanager
def standby_of(
    primary: ClusterInUse, directory: Path, *, nodes: int = 1, port: int = 0
) -> Iterator[ClusterInUse]:
    """It has a whole copy, and the name of its user. `port` is that of a proxy in front of the primary."""
    primary.node.api("PUT", "users/-west%27s", {"password": "secret", "tags": "standby"})
    settings = STANDBY | {"standby_of": f"http://-west%27s:secret@{HOST}:{port or primary.node.http}"}
    with closing(ClusterInUse(directory, settings, nodes=nodes)) as standby:
        for node in standby.nodes:
            node.start()
        is_following = wait_for(
            lambda: standby.node.command("standby", "status").returncode == 0, READY_S_MAX, 0.2
        )
        assert is_following, standby.node.log()
        yield standby
