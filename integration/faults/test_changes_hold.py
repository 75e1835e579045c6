"""Short and long forms of `python -m integration.changes`."""

from pathlib import Path

import pytest

from integration.changes import AllProtocols, run

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.mark.parametrize(
    ("nodes", "changes", "has_faults"),
    [(3, 100, False), pytest.param(5, 500, True, marks=pytest.mark.long)],
)
def test_a_change_holds_at_once_on_another_node(
    tmp_path: Path, nodes: int, changes: int, has_faults: bool
) -> None:
    with AllProtocols(tmp_path, nodes=nodes) as cluster:
        result = run(cluster, changes, has_faults=has_faults)
    assert result.wrong == []
    assert len(result.used) == 10, f"each kind of change was made: {result.used}"
