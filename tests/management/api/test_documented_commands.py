"""The commands of the pages for operators, each run as it stands there, in the order of the page."""

import io
import re
import shlex
from pathlib import Path

import pytest

from node.cli.main import main
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import served

__all__ = ["served"]

PAGES = Path(__file__).parents[3] / "docs/operations"
COMMAND = re.compile(r'(?:echo "(?P<said>[^"]*)" \| )?warren (?P<arguments>.*)')


@pytest.mark.parametrize("page", ["users.md"])
def test_commands_of_a_page_run(served: ApiDriver, monkeypatch: pytest.MonkeyPatch, page: str) -> None:
    """All of them succeed, and leave nothing behind."""
    before = list(served.core.metadata.accounts.users()), served.core.metadata.vhosts.names()
    blocks = re.findall(r"^```sh\n(.*?)^```$", (PAGES / page).read_text(), re.DOTALL | re.MULTILINE)
    lines = "".join(blocks).splitlines()
    assert lines
    for line in lines:
        command = COMMAND.fullmatch(line)
        assert command, line
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(f"{command['said']}\n".encode())))
        assert main(shlex.split(command["arguments"])) == 0, line
    assert (list(served.core.metadata.accounts.users()), served.core.metadata.vhosts.names()) == before
