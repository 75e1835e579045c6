"""The entry point of the command `warren` and of `python -m node`."""

import sys

from node.platforms import platform_error


def main() -> int:
    """Run the command line and return its exit code. Windows cannot even import it."""
    if sys.platform == "win32":
        sys.stderr.write(f"warren: {platform_error()}\n")
        return 1
    from node import cli  # noqa: PLC0415 - only after the check

    return cli.main()


if __name__ == "__main__":
    sys.exit(main())
