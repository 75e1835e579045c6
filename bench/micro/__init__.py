"""What each hop of a message costs by itself, to locate a change in the end-to-end figures."""

import subprocess
import sys
from collections.abc import Callable

HOPS = ("codec", "route", "declare", "consensus", "link", "queue", "deliver", "features", "store")
"""In the order of a message's path; each is a module that runs by itself."""


def run_all(log: Callable[[str], None]) -> dict[str, str]:
    """Run each in a process of its own; what each printed."""
    output = {}
    for hop in HOPS:
        log(f"\n-- {hop}")
        done = subprocess.run(
            [sys.executable, "-m", f"bench.micro.{hop}"], capture_output=True, text=True, check=False
        )
        output[hop] = done.stdout if done.returncode == 0 else f"failed: {done.stderr.strip()[-300:]}"
        log(output[hop].rstrip())
    return output
