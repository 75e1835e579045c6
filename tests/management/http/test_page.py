"""The files of the management page: open to everybody, protected from other sites, and replaced by a line if absent."""

import asyncio
import gzip
from collections.abc import Mapping
from pathlib import Path

import pytest
from aiohttp import ClientSession, web
from aiohttp.test_utils import TestServer

from node.management.http import access
from node.management.http import server as http
from node.management.http.page import Page
from tests.management.api.client import ApiDriver
from tests.management.status_source import FakeStatusSource


def get(folder: Path, path: str, **headers: str) -> tuple[int, Mapping[str, str], bytes]:
    async def api() -> tuple[int, Mapping[str, str], bytes]:
        app = web.Application()
        Page(folder).add_to(app)
        async with (
            TestServer(app) as server,
            ClientSession(auto_decompress=False) as session,
            session.get(server.make_url(path), headers={"Accept-Encoding": "", **headers}) as answer,
        ):
            return answer.status, answer.headers, await answer.read()

    return asyncio.run(api())


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "index.html").write_text("<p>first</p>")
    (tmp_path / "main.js").write_text("let a;")
    (tmp_path / "notes.txt").write_text("not for the world")
    return tmp_path


def test_root_is_the_document(folder: Path) -> None:
    status, headers, body = get(folder, "/")
    assert (status, body) == (200, b"<p>first</p>")
    assert headers["Content-Type"] == "text/html; charset=utf-8"


def test_scripts_and_frames_of_others_are_forbidden(folder: Path) -> None:
    policy = get(folder, "/")[1]["Content-Security-Policy"]
    assert {"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"} <= set(policy.split("; "))
    assert "unsafe" not in policy


def test_file_is_gzipped_if_accepted(folder: Path) -> None:
    _, headers, body = get(folder, "/main.js", **{"Accept-Encoding": "br, gzip"})
    assert (headers["Content-Encoding"], gzip.decompress(body)) == ("gzip", b"let a;")


def test_matching_etag_gets_304(folder: Path) -> None:
    etag = get(folder, "/main.js")[1]["ETag"]
    status, _, body = get(folder, "/main.js", **{"If-None-Match": etag})
    assert (status, body) == (304, b"")


def test_nothing_else_of_the_folder_is_served(folder: Path) -> None:
    assert get(folder, "/notes.txt")[0] == 404


def test_node_without_the_page_says_how_to_get_it(tmp_path: Path) -> None:
    status, _, body = get(tmp_path / "absent", "/")
    assert status == 404
    assert b"make page" in body


def test_page_needs_no_login_from_a_remote_host(monkeypatch: pytest.MonkeyPatch) -> None:
    """The browser asks for it before anybody could log in."""
    monkeypatch.setattr(access, "is_loopback", lambda _remote: False)

    async def api() -> list[int]:
        async with TestServer(http.build(FakeStatusSource())) as server, ClientSession() as session:
            return [(await session.get(server.make_url(path))).status for path in ("/", "/status")]

    page, status = asyncio.run(api())
    assert page != 401 and status == 401


def test_status_has_shards_and_alarms() -> None:
    answer = ApiDriver()("GET", "status")
    assert answer.status == 200
    assert {"shards", "alarms", "members"} <= set(answer.json)
