"""What it takes to run the sans-IO layer of `websockets` in a node."""

import logging
from typing import Final

from websockets.protocol import Protocol

LIBRARY_LOG: Final = logging.Logger("websockets", logging.ERROR)  # noqa: LOG001 - no setting may lower its level
"""At lower levels, `websockets` logs each connection, and frames with their passwords."""


def dispose(protocol: Protocol) -> None:
    """Break its reference cycles, through its parser and its errors: a node's garbage collector hardly ever runs."""
    protocol.parser.close()
    for error in filter(None, (protocol.parser_exc, protocol.handshake_exc)):
        error.__traceback__ = error.__cause__ = error.__context__ = None
