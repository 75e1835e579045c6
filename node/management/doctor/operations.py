"""The checks of backups and standbys."""

from collections.abc import Iterator
from typing import Final

from node.broker.metadata.last_backup import last_backup_ms
from node.management.doctor.results import Evidence, Result, Unknown
from node.management.finding import Finding

DAY_MS: Final = 86_400_000
BACKUP_AGE_MS_MAX: Final = 2 * DAY_MS
"""As in the alert rules."""


def check_backups(evidence: Evidence) -> Iterator[Result]:
    last_ms = last_backup_ms(evidence.view.metadata)
    if last_ms is None:
        yield Finding(
            "The cluster has never been backed up.",
            "Run `warren backup TARGET` each day; docs/operations/backup.md shows how to encrypt and schedule it.",
        )
    elif (age_ms := evidence.view.cluster_ms() - last_ms) > BACKUP_AGE_MS_MAX:
        yield Finding(
            f"The last backup is {age_ms // DAY_MS} days old.",
            "Run `warren backup TARGET`, and look at the log of the job that should run it each day.",
        )


def check_standby(evidence: Evidence) -> Iterator[Result]:
    if evidence.view.standbys():
        yield Unknown("whether the failover has been rehearsed")
    else:
        yield Unknown("whether you must survive the loss of a region, since there is no standby")
