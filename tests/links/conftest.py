"""What the tests of links share."""

import pytest

from cluster.multiraft import idle_mode


@pytest.fixture(autouse=True)
def _early_sleep(monkeypatch: pytest.MonkeyPatch) -> None:
    """Most of these tests wait for a link's timers, and its brokers need not tick for two seconds after each step."""
    monkeypatch.setattr(idle_mode, "IDLE_AFTER_MS", 250)
