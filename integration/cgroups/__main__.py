"""`python -m integration.cgroups COMMAND...` runs a command where it can make cgroups of version 2."""

import argparse
import subprocess
import sys

from integration.cgroups.container import has_cgroup_v2
from integration.cgroups.guest import GuestFailed, run_in_guest
from integration.cgroups.kernel import NoGuest


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m integration.cgroups", description=__doc__)
    parser.add_argument(
        "--seconds", type=float, default=3600, help="end it after so long (default: %(default)s)"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command:
        parser.error("name a command")
    try:
        if has_cgroup_v2():
            return subprocess.run(options.command, check=False, timeout=options.seconds).returncode
        return run_in_guest(options.command, timeout_s=options.seconds)
    except (NoGuest, GuestFailed, OSError, subprocess.TimeoutExpired) as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
