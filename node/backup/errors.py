"""What can go wrong with a backup."""


class BackupError(Exception):
    """A backup cannot be taken or used; the text is the one line that the user sees. Exit code 1."""


class Damaged(BackupError):
    """A file of a backup is missing, or is not what was written."""
