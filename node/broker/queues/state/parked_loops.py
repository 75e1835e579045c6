"""The loops over parked messages and their keys: the compiled ones if they were built, else `parked_reference.py`."""

from contextlib import suppress
from typing import TYPE_CHECKING

from node.broker.queues.state import parked_reference

loops = parked_reference
if not TYPE_CHECKING:
    with suppress(ImportError):  # installed without a compiler
        from node.broker.queues.state import _parked as loops

__all__ = ["loops"]
