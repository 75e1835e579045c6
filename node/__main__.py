"""The entry point of the command `warren` and of `python -m node`."""

import gc
import io
import sys
from collections.abc import Callable
from functools import partial

from node.system.platforms import platform_error


def main() -> int:
    """Run the command line and return its exit code. Windows cannot even import it."""
    if sys.platform == "win32":
        sys.stderr.write(f"warren: {platform_error()}\n")
        return 1
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding.lower() != "utf-8":
        sys.stdout.reconfigure(errors="backslashreplace")  # names may have letters that the locale lacks
    from node.system.file_modes import restrict_umask  # noqa: PLC0415 - only after the check

    command = _load_command()  # first, because all accounts share the caches of the code
    restrict_umask()
    return command()


def _load_command() -> Callable[[], int]:
    if sys.argv[1:2] in (["rabbitmqctl"], ["rabbitmqadmin"], ["rabbitmq-plugins"], ["rabbitmq-upgrade"]):
        from node.cli.rabbitmq_tools.main import main as run_tool  # noqa: PLC0415 - with a parser of their own

        return partial(run_tool, sys.argv[1], sys.argv[2:])
    if sys.argv[1:2] == ["serve"] and platform_error() is None:
        from node.system.signals import disarm_signals  # noqa: PLC0415 - it names signals of Linux

        disarm_signals()
    gc.disable()  # imports make many objects and no garbage
    from node.cli.commands.registry import load_commands  # noqa: PLC0415 - only after the check
    from node.cli.main import main as run  # noqa: PLC0415

    load_commands(sys.argv[1:])
    gc.freeze()
    gc.enable()
    return run


if __name__ == "__main__":
    sys.exit(main())
