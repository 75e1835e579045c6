"""The checks of backups and standbys."""

import os
from collections.abc import Iterator
from typing import Final

from node.broker.metadata.last_backup import last_backup_ms
from node.management.doctor.deployment import Deployment
from node.management.doctor.results import Evidence, Result, Unknown
from node.management.finding import Finding

DAY_MS: Final = 86_400_000
BACKUP_AGE_MS_MAX: Final = 2 * DAY_MS
"""As in the alert rules."""


def check_backups(evidence: Evidence) -> Iterator[Result]:
    last_ms = last_backup_ms(evidence.view.metadata)
    if last_ms is None:
        yield Finding("The cluster has never been backed up.", _advise_first_backup(evidence.deployment))
    elif (age_ms := evidence.view.cluster_ms() - last_ms) > BACKUP_AGE_MS_MAX:
        yield Finding(
            f"The last backup is {age_ms // DAY_MS} days old.", _advise_next_backup(evidence.deployment)
        )


def _advise_first_backup(deployment: Deployment) -> str:
    if deployment.is_chart:
        job = deployment.kubectl(f"create job --from=cronjob/{deployment.full_name}-backup first-backup")
        return (
            'Set backup.schedule="0 3 * * *", and either backup.existingClaim to a PersistentVolumeClaim or '
            f"backup.url to s3://BUCKET/PREFIX, {deployment.restart} Then take the first backup with {job}. "
            "The public keys in backup.recipients encrypt the backups."
        )
    folder = "a folder"
    if not deployment.is_server:
        folder = f"a folder that is mounted into the container, and that uid {os.getuid()} may write"
    return (
        f"Run `warren backup TARGET` each day. TARGET is s3://BUCKET/PREFIX, or {folder}. "
        "The option --recipient encrypts the backup."
    )


def _advise_next_backup(deployment: Deployment) -> str:
    if deployment.is_chart:
        return f"Check backup.schedule, and read the log of the last job of the CronJob {deployment.full_name}-backup."
    return "Run `warren backup TARGET`, and look at the log of the job that should run it each day."


def check_standby(evidence: Evidence) -> Iterator[Result]:
    if evidence.view.standbys():
        yield Unknown("whether the failover has been rehearsed")
    else:
        yield Unknown("whether you must survive the loss of a region, since there is no standby")
