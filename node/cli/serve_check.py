"""`warren serve --check`: says whether a node would accept its settings, and what it would warn of."""

import logging
import os
import sys
import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from logging.handlers import BufferingHandler
from pathlib import Path

from node.cli.output import print_line, print_warnings
from node.config.settings import Config
from node.runtime.check import check_config
from node.runtime.rabbitmq_compat.image import RUNTIME_DIRECTORY, is_image


def run_check(load: Callable[[Path], Config]) -> int:
    """`load` may write into the folder that it gets. Raises ConfigError, which is then the only line."""
    log = BufferingHandler(sys.maxsize)
    log.setLevel(logging.WARNING)
    logging.root.addHandler(log)
    try:
        with _scratch_folder() as scratch:
            config = load(Path(scratch))
            check_config(config)
    finally:
        logging.root.removeHandler(log)
    print_warnings(record.getMessage() for record in log.buffer)
    print_line(f"the settings of node {config.name} of cluster {config.cluster_name} are valid")
    return 0


def _scratch_folder() -> AbstractContextManager[str]:
    """Only the settings of the image need one. Elsewhere a node runs without any folder for temporary files."""
    if is_image():
        return tempfile.TemporaryDirectory(prefix="warren-check-", dir=Path("/", RUNTIME_DIRECTORY))
    return nullcontext(os.devnull)
