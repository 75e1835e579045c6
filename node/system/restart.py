"""Starts the program again within its process."""

import logging
import os
import sys
from typing import NoReturn


def restart() -> NoReturn:
    """Re-execute this program."""
    logging.shutdown()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - the very same command
