"""The commands of the pages for operators, each run as it stands there, in the order of the page."""

import io
import re
import shlex

import pytest

from node.cli.main import main
from tests.docs.manual import find_blocks
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served

__all__ = ["served"]

COMMAND = re.compile(r'(?:echo "(?P<said>[^"]*)" \| )?warren (?P<arguments>.*)')


def test_commands_of_the_page_on_users_run(served: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    """All of them succeed, and leave nothing behind."""
    before = list(served.core.metadata.accounts.users()), served.core.metadata.vhosts.names()
    lines = "".join(find_blocks("docs/operations/users.md", "sh")).splitlines()
    for line in lines:
        command = COMMAND.fullmatch(line)
        assert command, line
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(f"{command['said']}\n".encode())))
        assert main(shlex.split(command["arguments"])) == 0, line
    assert (list(served.core.metadata.accounts.users()), served.core.metadata.vhosts.names()) == before
