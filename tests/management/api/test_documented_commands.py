"""The commands of the pages for operators, each run as it stands there, in the order of the page."""

import asyncio
import io
import re
import shlex
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp.test_utils import TestServer

from node.cli.main import main
from node.management.http.server import build
from tests.management.api.client import ApiDriver

PAGES = Path(__file__).parents[3] / "docs/operations"
COMMAND = re.compile(r'(?:echo "(?P<said>[^"]*)" \| )?warren (?P<arguments>.*)')


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Iterator[ApiDriver]:
    """A node that serves in a thread, and that the commands of this one ask."""
    api = ApiDriver()
    loop = asyncio.new_event_loop()

    async def start() -> TestServer:
        server = TestServer(build(api.node.status, api.node))
        await server.start_server()
        return server

    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    server = asyncio.run_coroutine_threadsafe(start(), loop).result()
    monkeypatch.setenv("WARREN_URL", f"http://guest:right@127.0.0.1:{server.port}")
    yield api
    asyncio.run_coroutine_threadsafe(server.close(), loop).result()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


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
