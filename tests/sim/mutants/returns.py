"""A planted bug in unlimited returns."""

import pytest

from node.broker.queues import commands


def every_nack_is_a_failure(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(commands, "nack", lambda consumer, ranges: commands.requeue(consumer, ranges, failed=True))


MUTANTS = [(every_nack_is_a_failure, 1)]
"""With a seed that notices it."""
