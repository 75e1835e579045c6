"""The entry point of the command `warren` and of `python -m node`."""

import sys

from node.system.platforms import platform_error


def main() -> int:
    """Run the command line and return its exit code. Windows cannot even import it."""
    if sys.platform == "win32":
        sys.stderr.write(f"warren: {platform_error()}\n")
        return 1
    from node.cli.main import main as run  # noqa: PLC0415 - only after the check

    return run()


if __name__ == "__main__":
    sys.exit(main())
