"""What can go wrong with a backup."""


class BackupError(Exception):
    """A backup cannot be taken or used; the text is the one line that the user sees. Exit code 1."""


class DamagedBackup(BackupError):
    """A file of a backup is missing, or is not what was written."""


class ArchivedFile(BackupError):
    """The store has moved a file to an archive, from which it must be retrieved before it can be read."""


class ObjectLocked(BackupError):
    """A retention policy of the store forbids to delete or replace a file for now."""


class StreamDropped(BackupError):
    """The stream of a cut has ended while it waited for the target. A new cut can build on what is stored."""
