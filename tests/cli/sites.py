"""HTTP servers that stand for clusters, and commands that run with contexts of their own."""

import contextlib
import json
import ssl
import threading
from base64 import b64decode
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from node.cli.main import main

Run = Callable[..., tuple[int, str, str]]


class Site(HTTPServer):
    """A cluster that notes who has asked for what."""

    def __init__(self, name: str, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.name = name
        self.requests: list[str] = []
        self.logins: set[str] = set()
        self.redirects_to = ""
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)


class Handler(BaseHTTPRequestHandler):
    server: Site

    def answer(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(f"{self.command} {self.path.partition('?')[0]}")
        self.server.logins.add(b64decode(self.headers.get("Authorization", "")[6:]).decode())
        retired = {"role": "retired", "retirement": {"successor": "west", "is_forced": False}}
        answers = {"/api/cluster-name": {"name": self.server.name}, "/api/standby": retired}
        body = json.dumps(answers.get(self.path, [])).encode()
        self.send_response(302 if self.server.redirects_to else 200)
        self.send_header("Location", self.server.redirects_to + self.path)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = answer  # noqa: N815

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serving(site: Site) -> Iterator[Site]:
    thread = threading.Thread(target=site.serve_forever, args=(0.01,))
    thread.start()
    with site:
        try:
            yield site
        finally:
            site.shutdown()
            thread.join()


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    def call(*words: str | Path) -> tuple[int, str, str]:
        try:
            code = main([str(word) for word in words])
        except SystemExit as ended:
            code = int(ended.code or 0)
        out, err = capsys.readouterr()
        assert "s3cr" not in out + err
        return code, out, err

    return call


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("WARREN_URL", raising=False)
    return tmp_path / "config/warren"
