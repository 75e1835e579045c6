"""Runs `warren` in a pseudo-terminal of 80 columns."""

import os
import subprocess
import sys
import termios
from contextlib import suppress

COLUMNS = 80
WARREN = (sys.executable, "-P", "-m", "node")


def run_in_terminal(*words: str) -> str:
    """What a command that succeeds shows there, from stdout and stderr."""
    screen, device = os.openpty()
    termios.tcsetwinsize(device, (24, COLUMNS))
    variables = {name: value for name, value in os.environ.items() if name != "COLUMNS"}
    with subprocess.Popen(
        [*WARREN, *words], stdin=device, stdout=device, stderr=device, env=variables
    ) as command:
        os.close(device)
        shown = b""
        with suppress(OSError):  # the end of a terminal's output is EIO
            while data := os.read(screen, 1 << 16):
                shown += data
        os.close(screen)
    assert command.returncode == 0, shown
    return shown.decode().replace("\r\n", "\n")
