"""The management page: files that a build has made of the folder `page/`, served to everybody.

They hold nothing but the program of the page. It asks `/api` for all that it shows, with the login of its reader.
"""

import gzip
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from aiohttp import web

FOLDER: Final = Path(__file__).parent / "page_files"
FIRST: Final = "index.html"
TYPES: Final = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
PROTECTION: Final = {
    # Only what this node serves is run, shown or asked, and no other site can show the page within its own.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    # The browser asks each time whether the file is still the same: after an upgrade, the parts fit together.
    "Cache-Control": "no-cache",
}
NOT_BUILT: Final = """Warren runs, but its management page was not built.

To build it, install npm, run `make page` in the source of Warren, and start the node again.
Without the page, `warren status` and `warren top` show the cluster, and /api/openapi.json describes the HTTP API.
"""


class File(NamedTuple):
    """A file of the page. `packed`: its content, compressed by gzip."""

    content: bytes
    packed: bytes
    kind: str
    etag: str


class Page:
    """Serves the files of a folder. Args: folder: what the build has made; it may be absent."""

    def __init__(self, folder: Path = FOLDER) -> None:
        self._files = _read(folder)

    @property
    def paths(self) -> frozenset[str]:
        """The paths that need no login."""
        return frozenset({"/", *[f"/{name}" for name in self._files]})

    def add_to(self, app: web.Application) -> None:
        """Serve the page under `/`."""
        for path in sorted(self.paths):
            app.router.add_get(path, self._answer)

    async def _answer(self, request: web.Request) -> web.Response:
        file = self._files.get(request.path.removeprefix("/") or FIRST)
        if file is None:
            return web.Response(status=404, text=NOT_BUILT, headers=PROTECTION)
        headers = {**PROTECTION, "ETag": file.etag, "Vary": "Accept-Encoding"}
        if request.headers.get("If-None-Match") == file.etag:
            return web.Response(status=304, headers=headers)
        headers["Content-Type"] = file.kind
        if "gzip" in request.headers.get("Accept-Encoding", ""):
            return web.Response(body=file.packed, headers={**headers, "Content-Encoding": "gzip"})
        return web.Response(body=file.content, headers=headers)


def _read(folder: Path) -> Mapping[str, File]:
    files: dict[str, File] = {}
    for path in sorted(folder.glob("*")):
        if path.suffix in TYPES:
            content = path.read_bytes()
            etag = f'"{sha256(content).hexdigest()[:32]}"'
            files[path.name] = File(content, gzip.compress(content, mtime=0), TYPES[path.suffix], etag)
    return files
