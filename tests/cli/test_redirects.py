"""What the commands do when a server redirects them. Both servers are the test's own."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from node.cli.http_client import Request, RequestError, Target, send_request


class Server(HTTPServer):
    """It redirects the paths of `moved`, and wants a login for `/private`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.moved: dict[str, tuple[int, str]] = {}
        self.requests: list[tuple[str, bool]] = []  # each path, and whether a password came with it

    def send(self, method: str, path: str) -> int:
        return send_request(Target(self.url, "anna", "hunter2"), Request(method, path), timeout_s=60).status


class Handler(BaseHTTPRequestHandler):
    server: Server

    def handle_request(self) -> None:
        has_password = "Authorization" in self.headers
        self.server.requests.append((self.path, has_password))
        status = 401 if self.path == "/private" and not has_password else 200
        status, location = self.server.moved.get(self.path, (status, ""))
        self.send_response(status)
        self.send_header("Location", location)
        self.end_headers()

    do_GET = do_PUT = do_POST = handle_request  # noqa: N815

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def serving() -> Iterator[Server]:
    with Server() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_password_stays_with_its_server(status: int) -> None:
    with serving() as own, serving() as other:
        own.moved = {
            "/a": (status, "/b"),
            "/b": (status, f"{other.url}/c"),
            "/d": (status, f"{other.url}/private"),
        }
        other.moved = {"/c": (status, "/public")}
        assert own.send("GET", "/a") == 200
        with pytest.raises(RequestError, match=f"{own.url} redirects to {other.url}, and no password"):
            own.send("GET", "/d")
    assert own.requests == [("/a", True), ("/b", True), ("/d", True)]
    assert other.requests == [("/c", False), ("/public", False), ("/private", False)]


@pytest.mark.parametrize(("method", "status"), [("POST", 302), ("POST", 307), ("PUT", 301)])
def test_redirected_change_does_not_pass_for_done(method: str, status: int) -> None:
    with serving() as own:
        own.moved = {"/a": (status, "/b")}
        with pytest.raises(RequestError, match="redirects to"):
            own.send(method, "/a")
    assert own.requests == [("/a", True)]
