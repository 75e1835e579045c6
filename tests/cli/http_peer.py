"""An HTTP server with prepared answers, which commands ask instead of a node."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

NOT_FOUND = (404, '{"error":"Object Not Found","reason":"Not Found"}')


class Peer(BaseHTTPRequestHandler):
    """Notes each request, and gives the answers in their order."""

    responses: list[tuple[int, str]]
    requests: list[str]

    def handle_request(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.requests.append(f"{self.command} {self.path} {body}".rstrip())
        status, text = self.responses.pop(0)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_GET = do_PUT = do_POST = do_DELETE = handle_request  # noqa: N815

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def peer(monkeypatch: pytest.MonkeyPatch) -> Iterator[type[Peer]]:
    Peer.responses, Peer.requests = [], []
    server = HTTPServer(("127.0.0.1", 0), Peer)
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    monkeypatch.setenv("WARREN_URL", f"http://anna:a%40b@127.0.0.1:{server.server_port}")
    yield Peer
    server.shutdown()
    thread.join()
    server.server_close()
