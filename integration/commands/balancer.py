"""A load balancer in front of the nodes' HTTP ports, which lets a test act between two pages of a command."""

import contextlib
import http.client
import re
import select
import socket
import threading
from itertools import cycle
from socketserver import StreamRequestHandler, ThreadingTCPServer

from integration.harness import HOST

CURSOR = re.compile(rb'"from": "[^"]|[?&]from=[^& ]')


class Balancer(ThreadingTCPServer):
    """Each request goes to the next running node. `between_pages` is called before one that carries a cursor."""

    def __init__(self, cluster):
        super().__init__((HOST, 0), _Handler)
        self.url = f"http://{HOST}:{self.server_address[1]}"
        self.between_pages = lambda: None
        self._nodes = cycle(cluster.nodes)

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def next_node(self):
        return next(node for node in self._nodes if node.is_running)


class _Handler(StreamRequestHandler):
    """The commands make one request on each connection."""

    def handle(self):
        line = self.rfile.readline()
        headers = http.client.parse_headers(self.rfile)
        body = self.rfile.read(int(headers.get("Content-Length", 0)))
        if CURSOR.search(line + body):
            self.server.between_pages()
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items()).encode()
        with (
            socket.create_connection((HOST, self.server.next_node().http)) as node,
            contextlib.suppress(ConnectionError),
        ):
            node.sendall(line + head + b"\r\n" + body)
            # The command sends nothing more, so its socket becomes readable only when it hangs up.
            while select.select([node, self.request], [], [])[0] == [node] and (data := node.recv(1 << 16)):
                self.request.sendall(data)
