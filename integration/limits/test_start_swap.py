"""Only a start that is known not to fit replaces CPython's allocators, and its log says so."""

import os
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.limits.many_messages import capped

LIMIT_BYTES = 200 << 20
SHORT = "this start is short of memory"


def _has_swap_file(node: Node) -> bool:
    """The allocators are replaced when this file, which has no name, is opened."""
    targets = [os.path.realpath(each) for each in Path(f"/proc/{node.pid}/fd").iterdir()]
    return any(each.startswith(f"{(node.home / 'data').resolve()}/#") for each in targets)


def test_start_after_a_person_has_killed_one_does_not_swap(tmp_path: Path) -> None:
    """Without its peers, a start never ends."""
    with Cluster(tmp_path, nodes=2, is_relayed=False, settings={"memory_bytes_max": LIMIT_BYTES}) as cluster:
        node, peer = cluster.nodes
        assert peer.stop() == node.stop() == 0
        node.start()
        note = node.home / "data" / "warren.memory"
        assert wait_for(lambda: '"start_bytes": 0' not in note.read_text(), READY_S_MAX)
        node.kill()
        node.start()
        peer.start()
        cluster.wait_ready()
        assert not _has_swap_file(node) and SHORT not in node.log()


@pytest.mark.long
@pytest.mark.parametrize(
    ("has_note", "evidence"), [(True, "the last process needed more"), (False, "it has used 75 % of that")]
)
def test_start_that_does_not_fit_says_how_it_knows(tmp_path: Path, has_note: bool, evidence: str) -> None:
    with Cluster(tmp_path, nodes=1, is_relayed=False) as cluster:
        (node,) = cluster.nodes
        for number in range(300):
            arguments = {"x-note": f"{number:010}" * 10_000}
            node.api("PUT", f"queues/%2F/q{number}", {"durable": True, "arguments": arguments})
        assert node.stop() == 0
        if not has_note:
            (node.home / "data" / "warren.memory").unlink()
        node.program = capped(LIMIT_BYTES)
        cluster.restart(node)
        assert wait_for(lambda: f"{SHORT}: it has 200 MiB, and {evidence}" in node.log(), READY_S_MAX), (
            node.log()
        )
        assert _has_swap_file(node)
