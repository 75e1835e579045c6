"""The records about a switch between sites. Their rows describe one site, so no copy of a cluster keeps them."""

from typing import Final, NamedTuple

from node.broker.metadata.fields import unpack_fields
from node.broker.metadata.rows import FIELD_FORMATS, RowKind, encode_row

STANDBY_TAG: Final = "standby"
SITE_ROW_KINDS: Final = (RowKind.RETIREMENT, RowKind.CLEARED_RETIREMENT, RowKind.STANDBY, RowKind.PREDECESSOR)
RETIREMENT_PREFIX: Final = bytes([RowKind.RETIREMENT])
"""Of the key of its row."""
PREDECESSOR_UID: Final = 0xFFFE
"""Like the uid in ancestors.py, it stands for the log index 0."""


class Retirement(NamedTuple):
    """The cluster serves no clients, because a standby takes over.

    Args:
        id: a uid, so a later retirement has a higher one.
        is_final: False: the nodes are still closing their clients, and may confirm messages.
        is_forced: the successor began without the newest messages of this cluster.
        claim: a random word of the promotion that asked for it. Two standbys may have the same name.
    """

    id: int
    successor: str
    since_ms: int
    is_final: bool
    is_forced: bool
    claim: str

    @property
    def text(self) -> str:
        """Phrased to follow its subject."""
        return f"is retired, and its successor is {self.successor!r}"


class Predecessor(NamedTuple):
    """The cluster from whose copy this one was promoted.

    Args:
        instant_ms: of that copy.
        retirement_id: of the retirement after which the copy was made; 0: the switch was forced.
        is_retired: it has been retired, before the promotion or since.
    """

    cluster_id: str
    instant_ms: int
    promoted_ms: int
    retirement_id: int
    is_retired: bool = False

    @property
    def is_planned(self) -> bool:
        return self.retirement_id > 0


class Standby(NamedTuple):
    """`instant_ms` is that of its copy, as last saved; see node/control/standby_reports.py."""

    uid: int
    name: str
    instant_ms: int
    age_ms_max: int


def is_site_row(key: bytes) -> bool:
    """Whether a row of the metadata machine is one that a promotion or a restore leaves out."""
    return key[0] in SITE_ROW_KINDS


def read_retirement(value: bytes) -> Retirement:
    """From the value of its row."""
    return Retirement(*unpack_fields(FIELD_FORMATS[RowKind.RETIREMENT], value, 0))


def predecessor_row(predecessor: Predecessor) -> tuple[bytes, bytes]:
    """The row of the metadata machine that a promotion adds."""
    return encode_row(RowKind.PREDECESSOR, PREDECESSOR_UID, predecessor)
