"""A store with S3's protocol that fails when a test says so, and can follow the rules of a retention policy."""

import base64
import hashlib
import threading
from collections.abc import Callable
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from urllib.parse import parse_qs, unquote, urlsplit


class Request(NamedTuple):
    """`key` is empty for a listing."""

    method: str
    key: str
    range: str | None


class Answer(NamedTuple):
    """`cut_at`: the connection ends after so many bytes of the body. With the status 0 it ends before the head."""

    status: int
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()
    cut_at: int | None = None


def error(status: int, code: str) -> Answer:
    return Answer(status, f"<Error><Code>{code}</Code><Message>no</Message></Error>".encode())


Fault = Callable[[Request, Callable[[], Answer]], Answer]
"""Gets a request, and the function that carries it out."""


class FlakyStore(ThreadingHTTPServer):
    """Like a bucket with Object Lock, it takes no object without a checksum.

    Attributes:
        retention: the answer to a request that would delete or replace an object, if there is a policy.
        now_s: its clock.
        classes: the storage class of each object that is not in STANDARD.
        archived: the keys that cannot be read.
        retrieved: the keys of which a copy can be read until it expires.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.objects: dict[str, tuple[bytes, int]] = {}
        self.requests: list[Request] = []
        self.fault: Fault = lambda _, serve: serve()
        self.retention: Answer | None = None
        self.classes: dict[str, str] = {}
        self.archived: set[str] = set()
        self.retrieved: set[str] = set()
        self.has_ranges = True
        self.now_s = 1_800_000_000
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def fail(self, times: int, when: Callable[[Request], object], fault: Answer | Fault) -> None:
        left = iter(range(times))

        def decide(request: Request, serve: Callable[[], Answer]) -> Answer:
            if not when(request) or next(left, None) is None:
                return serve()
            return fault if isinstance(fault, Answer) else fault(request, serve)

        self.fault = decide

    def serve(self, request: Request, query: str, headers: Any, body: bytes) -> Answer:
        key = request.key
        if not key:
            return self._list(parse_qs(query).get("prefix", [""])[0])
        if request.method != "GET" and key in self.objects and self.retention:
            return self.retention
        if request.method == "PUT":
            if headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
                return error(400, "InvalidRequest")
            self.objects[key] = body, self.now_s
            return Answer(200, headers=(("ETag", self._etag(key)),))
        if key not in self.objects:
            return error(404, "NoSuchKey")
        if request.method == "DELETE":
            del self.objects[key]
            return Answer(204)
        return self._get(request, headers)

    def _get(self, request: Request, headers: Any) -> Answer:
        key = request.key
        data, described = self.objects[key][0], [("ETag", self._etag(key))]
        if key in self.retrieved:
            expiry = 'ongoing-request="false", expiry-date="Fri, 01 Jan 2100 00:00:00 GMT"'
            described.append(("x-amz-restore", expiry))
        elif key in self.archived:
            return error(403, "InvalidObjectState")
        if not request.range or not self.has_ranges:
            return Answer(200, data, tuple(described))
        if headers["If-Match"] not in (None, self._etag(key)):
            return error(412, "PreconditionFailed")
        first, _, last = request.range.removeprefix("bytes=").partition("-")
        end = int(last) + 1 if last else len(data)
        described.append(("Content-Range", f"bytes {first}-{end - 1}/{len(data)}"))
        return Answer(206, data[int(first) : end], tuple(described))

    def _list(self, prefix: str) -> Answer:
        items = "".join(
            f"<Contents><Key>{key}</Key><Size>{len(data)}</Size><ETag>{self._etag(key)}</ETag>"
            f"<StorageClass>{self.classes.get(key, 'STANDARD')}</StorageClass>"
            f"<LastModified>{datetime.fromtimestamp(time_s, UTC).isoformat()}</LastModified></Contents>"
            for key, (data, time_s) in sorted(self.objects.items())
            if key.startswith(prefix)
        )
        return Answer(
            200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{items}</ListBucketResult>".encode()
        )

    def _etag(self, key: str) -> str:
        return f'"{hashlib.md5(self.objects[key][0]).hexdigest()}"'

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A client may go away."""


class _Handler(BaseHTTPRequestHandler):
    server: FlakyStore
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers["Content-Length"] or 0))
        request = Request(self.command, unquote(url.path)[1:].partition("/")[2], self.headers["Range"])
        self.server.requests.append(request)
        answer = self.server.fault(request, lambda: self.server.serve(request, url.query, self.headers, body))
        self.close_connection = True
        if answer.status:
            self.send_response_only(answer.status)
            for name, value in (
                *answer.headers,
                ("Content-Length", len(answer.body)),
                ("Connection", "close"),
            ):
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(answer.body[: answer.cut_at])

    do_PUT = do_DELETE = do_GET  # noqa: N815
