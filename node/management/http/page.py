"""Serves the management page, built from `page/`, without authentication.

The files hold only code; the page fetches its data from `/api` with the user's credentials.
"""

import gzip
from collections.abc import Mapping
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from aiohttp import web

FOLDER: Final = Path(__file__).parent / "page_files"
INDEX: Final = "index.html"
LOGINS_TAG: Final = b'<meta name="logins" content="%s">'
CONTENT_TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
SECURITY_HEADERS: Final = {
    # Same-origin resources only, and no framing.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    # Always revalidate, so that the files are of one version after an upgrade.
    "Cache-Control": "no-cache",
}
NOT_BUILT_TEXT: Final = """Warren runs, but its management page was not built.

To build it, install npm, run `make page` in the source of Warren, and start the node again.
Without the page, `warren status` and `warren top` show the cluster, and /api/openapi.json describes the HTTP API.
"""


class File(NamedTuple):
    content: bytes
    kind: str
    etag: str


class Page:
    """The static files in `folder`, which is absent if the page was not built.

    `logins` are the ways to log in that the page offers. The document names them, which spares it a request.
    """

    def __init__(self, folder: Path = FOLDER, *, logins: str = "password") -> None:
        self._files = dict(_read(folder))
        if index := self._files.get(INDEX):
            content = index.content.replace(LOGINS_TAG % b"password", LOGINS_TAG % logins.encode())
            self._files[INDEX] = _file(content, index.kind)

    @property
    def paths(self) -> frozenset[str]:
        """The paths that need no login."""
        return frozenset({"/", *[f"/{name}" for name in self._files]})

    def add_to(self, app: web.Application) -> None:
        for path in sorted(self.paths):
            app.router.add_get(path, self._serve)

    async def _serve(self, request: web.Request) -> web.Response:
        file = self._files.get(request.path.removeprefix("/") or INDEX)
        if file is None:
            return web.Response(status=404, text=NOT_BUILT_TEXT, headers=SECURITY_HEADERS)
        headers = {**SECURITY_HEADERS, "ETag": file.etag, "Vary": "Accept-Encoding"}
        if request.headers.get("If-None-Match") == file.etag:
            return web.Response(status=304, headers=headers)
        headers["Content-Type"] = file.kind
        if "gzip" in request.headers.get("Accept-Encoding", ""):
            return web.Response(body=_gzipped(file.content), headers={**headers, "Content-Encoding": "gzip"})
        return web.Response(body=file.content, headers=headers)


@cache
def _gzipped(content: bytes) -> bytes:
    """At the first request, which most nodes never get. The highest level would hold up the event loop for longer."""
    return gzip.compress(content, compresslevel=4, mtime=0)


@cache
def _read(folder: Path) -> Mapping[str, File]:
    """Once for each process, so that all its applications serve one version."""
    files: dict[str, File] = {}
    for path in sorted(folder.glob("*")):
        if path.suffix in CONTENT_TYPES:
            files[path.name] = _file(path.read_bytes(), CONTENT_TYPES[path.suffix])
    return files


def _file(content: bytes, kind: str) -> File:
    return File(content, kind, f'"{sha256(content).hexdigest()[:32]}"')
