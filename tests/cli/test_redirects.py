"""What the commands do when a server redirects them. Both servers are the test's own."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from node.cli.http_client import Request, RequestError, Target, send_request


class Server(HTTPServer):
    """It redirects the paths of `moved`."""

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
        status, location = self.server.moved.get(self.path, (200, ""))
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


@pytest.mark.parametrize(
    ("method", "status"),
    [("GET", 301), ("GET", 302), ("GET", 308), ("POST", 303), ("POST", 307), ("PUT", 301)],
)
def test_redirect_is_an_error_and_nothing_reaches_its_target(method: str, status: int) -> None:
    with serving() as own, serving() as other:
        own.moved = {"/a": (status, f"{other.url}/b")}
        with pytest.raises(RequestError, match=f"{own.url} redirects to '{other.url}/b', and no redirect"):
            own.send(method, "/a")
    assert (own.requests, other.requests) == ([("/a", True)], [])


@pytest.mark.parametrize("location", ["login?token=t", "//anna:hunter2@{}/api/login#t"])
def test_error_has_the_whole_address_without_its_secrets(location: str) -> None:
    with serving() as own:
        own.moved = {"/api/a": (302, location.format(own.url.removeprefix("http://")))}
        with pytest.raises(RequestError, match=f"redirects to '{own.url}/api/login', "):
            own.send("GET", "/api/a")
    assert own.requests == [("/api/a", True)]


def test_location_of_a_created_entity_is_no_redirect() -> None:
    with serving() as own:
        own.moved = {"/a": (201, "/b")}
        assert own.send("POST", "/a") == 201
