"""A node serves each route, field and metric that is recorded of the last release, unless its removal is announced."""

from pathlib import Path

from integration.harness import wait_for
from tests.compatibility.served import WAIT_S_MAX, serving
from tests.compatibility.surface import SERVED, offered, removed


def test_routes_fields_and_metrics_stay(tmp_path: Path) -> None:
    """Some fields, such as rates, come only after a node has run for a moment."""
    missing = offered(*SERVED) - removed(*SERVED)
    with serving(tmp_path) as served:
        wait_for(lambda: missing.difference_update(served.lines()) or not missing, WAIT_S_MAX, every_s=0.5)
        assert served.lines() & removed(*SERVED) == set()
    assert sorted(missing) == []
