"""Tells a state machine that its log has lost committed entries: by a restore, a forced switch or a recovery.

Clients outlive such a rollback, and remember numbers from the lost entries. So the machine must neither trust nor give
out again what they may have seen; docs/internals/rollbacks.md lists these numbers.

The notice comes from an origin that is no node: a restored group ends its epoch, and a recovery begins one. Either is
the first new entry that reaches the machine, and counts exactly once.
"""

from typing import Final

from cluster.roster import NODE_ID_MAX

ORIGIN: Final = NODE_ID_MAX
"""Stands for a restore or a recovery as an origin."""
DATA_LOSS_FLAG: Final = 1
"""In the epoch of a recovery: committed entries may be lost."""
