"""The marker for tests that cannot run with `TEST_RELAYED=1` (harness.py)."""

import pytest

from integration.harness import IS_RELAYED


def not_relayed(reason: str) -> pytest.MarkDecorator:
    """Skip a test whose subject contradicts the mode. All others use `Cluster.holders` and `Cluster.members`."""
    return pytest.mark.skipif(IS_RELAYED, reason=f"not relayed: {reason}")
