"""The origins of web pages (RFC 6454), as a setting lists them and as browsers send them."""

from typing import Final
from urllib.parse import urlsplit

ANY_ORIGIN: Final = "*"
NULL_ORIGIN: Final = "null"
"""What a browser sends for a local file or a sandboxed frame."""
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


def parse_origins(value: object) -> tuple[str, ...]:
    """Read `https://a.example,http://b.example:8080`, or a list of such items. Raises ValueError with the reason."""
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    return tuple(parse_origin(text) for item in items if (text := str(item).strip()))


def parse_origin(text: str) -> str:
    """Returns it as a browser writes it: in lower case, without a default port. Raises ValueError with the reason."""
    if text in (ANY_ORIGIN, NULL_ORIGIN):
        return text
    invalid = ValueError(f"{text!r} is not an origin such as https://app.example.com, or {ANY_ORIGIN}")
    try:
        url = urlsplit(text)
        host, port = (url.hostname or "").encode("idna").decode(), url.port
    except ValueError:
        raise invalid from None
    has_more = url.path not in ("", "/") or url.query or url.fragment or url.username is not None
    if not url.scheme or not host or "*" in host or has_more:
        raise invalid
    origin = f"{url.scheme}://[{host}]" if ":" in host else f"{url.scheme}://{host}"
    return origin if port in (None, _DEFAULT_PORTS.get(url.scheme)) else f"{origin}:{port}"
