"""Errors that end a command with one line. Every command loads this module, so it imports nothing of a node."""

import errno

NO_MEMORY_TEXT = "out of memory: give the command more memory, or a smaller file if it reads one"


class ConfigError(Exception):
    """A setting is wrong; the text is the one line that the user sees. Exit code 2."""


class StartupError(Exception):
    """The node cannot start; the text is the one line that the user sees. Exit code 1."""


def describe(error: OSError) -> str:
    """The error in a user's words."""
    words = {
        errno.EADDRINUSE: "the port is in use",
        errno.EADDRNOTAVAIL: "this machine has no such address",
        errno.ENOSPC: "no space left on the disk",
        errno.EDQUOT: "the disk quota is used up",
        errno.EACCES: "permission denied",
        errno.EROFS: "the file system is read-only",
    }
    return words.get(error.errno or 0) or error.strerror or str(error)
