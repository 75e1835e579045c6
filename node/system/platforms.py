"""The operating systems that Warren runs on. This module imports nothing that one of the others lacks."""

import sys

from node import __version__
from node.fatal_errors import StartupError

_NAMES = {"darwin": "macOS", "win32": "Windows"}


def platform_error() -> str | None:
    """One line that says why no node can run on this system, and what to do. None on Linux."""
    system: str = sys.platform
    if system == "linux":
        return None
    return (
        f"a node needs Linux; on {_NAMES.get(system, system)}, use the container: "
        f"docker run -p 5672:5672 -p 15672:15672 warren:{__version__} (see docs/operations/containers.md)"
    )


def require_linux() -> None:
    if error := platform_error():
        raise StartupError(error)
