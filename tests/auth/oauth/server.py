"""The address at which an OAuth 2 server shows its keys."""

import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, Self

from node.net.tls.ca import CertificateAuthority


class Answers(HTTPServer):
    """Gives one answer to all, over TLS. Its certificate names localhost. Use it as a context.

    Attributes:
        pages: other bodies, by path.
        first_statuses: of the next answers, before `status` counts.
        requests: the paths so far.
    """

    status = 200

    def __init__(self, ca_file: CertificateAuthority, body: bytes) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.body = body
        self.url = f"https://localhost:{self.server_port}"
        self.pages: dict[str, bytes] = {}
        self.first_statuses: list[int] = []
        self.requests: list[str] = []
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*ca_file.make("server", ["localhost"]))
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self._thread = threading.Thread(target=self.serve_forever, args=(0.01,))

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self._thread.join()
        self.server_close()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A client that does not trust the server goes away."""


class _Handler(BaseHTTPRequestHandler):
    server: Answers

    def do_GET(self) -> None:
        server = self.server
        server.requests.append(self.path)
        self.send_response(server.first_statuses.pop(0) if server.first_statuses else server.status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(server.pages.get(self.path, server.body))

    def log_message(self, *args: Any) -> None:
        """pytest would show it as an error."""
