"""Runs one of the tools, and turns its errors into RabbitMQ's form and exit codes."""

import signal

from node.cli.http_client import RequestError
from node.cli.rabbitmq_tools import admin, ctl, plugins, upgrade
from node.cli.rabbitmq_tools.api import EXIT_BAD_DATA, EXIT_UNAVAILABLE, Failure, warn
from node.config.textfile import TextError
from node.fatal_errors import NO_MEMORY_TEXT, ConfigError

TOOLS = {
    "rabbitmqctl": ctl.run,
    "rabbitmqadmin": admin.run,
    "rabbitmq-plugins": plugins.run,
    "rabbitmq-upgrade": upgrade.run,
}


def main(tool: str, arguments: list[str]) -> int:
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # as in `list_users | grep -q`
    try:
        TOOLS[tool](arguments)
    except Failure as error:
        text, code = str(error), error.code
    except RequestError as error:
        text, code = str(error), EXIT_UNAVAILABLE
    except (OSError, TextError, ConfigError) as error:
        text, code = str(error), EXIT_BAD_DATA
    except MemoryError:
        text, code = NO_MEMORY_TEXT, EXIT_BAD_DATA
    else:
        return 0
    if tool == "rabbitmqadmin":
        warn(f"*** {text}\n\n")
        return 1
    warn(text if text.startswith("Error") or code == EXIT_BAD_DATA else f"Error:\n{text}")
    return code
