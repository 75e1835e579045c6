"""`warren serve --check`: says whether a node would accept its settings, and what it would warn of."""

import logging
import sys
import tempfile
from collections.abc import Callable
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
    writable = Path("/", RUNTIME_DIRECTORY) if is_image() else None  # the rest may be read-only
    try:
        with tempfile.TemporaryDirectory(prefix="warren-check-", dir=writable) as scratch:
            config = load(Path(scratch))
            check_config(config)
    finally:
        logging.root.removeHandler(log)
    print_warnings(record.getMessage() for record in log.buffer)
    print_line(f"the settings of node {config.name} of cluster {config.cluster_name} are valid")
    return 0
