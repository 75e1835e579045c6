"""The setting `standby_of`: where a standby reaches its primary, and with which account. No error quotes it."""

import ipaddress
from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from node.config.auth_backends import check_url


class PrimaryAccount(NamedTuple):
    user: str
    password: str


def parse_primary_urls(value: object) -> tuple[str, ...]:
    """Read `https://user:password@host:15671,https://other:15671`, or a list of such items. Raises ValueError."""
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    urls = tuple(dict.fromkeys(_validate_url(text) for item in items if (text := str(item).strip())))
    if len(set(_all_credentials_in(urls))) > 1:
        raise ValueError(
            "names different accounts: its URLs are those of one primary, so one account will do"
        )
    if urls and not _all_credentials_in(urls):
        raise ValueError("needs the user who follows the primary, as in https://standby@mq.example.com:15671")
    return urls


def credentials_in(urls: Sequence[str]) -> PrimaryAccount:
    """The password is empty if the URLs have none."""
    return _all_credentials_in(urls)[0]


def without_credentials(url: str) -> str:
    """What may be shown of a URL. The paths of the API follow it."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"


def _validate_url(text: str) -> str:
    advice = "in a password, write / ? # and , as %2F %3F %23 and %2C, or use standby_password"
    try:
        url = urlsplit(check_url(text, "https", "http"))
    except ValueError as error:
        raise ValueError(f"{error}; {advice}") from None
    if "@" in url.path or "?" in text or "#" in text:
        raise ValueError(f"must have no query, and no @ after its host; {advice}")
    if url.scheme == "http" and not _is_this_machine(url.hostname or ""):
        raise ValueError(
            "must begin with https://, unless the primary is on this machine: "
            "a standby reads all messages and the hashes of all passwords"
        )
    return text


def _all_credentials_in(urls: Sequence[str]) -> list[PrimaryAccount]:
    return [
        PrimaryAccount(unquote(url.username), unquote(url.password or ""))
        for url in map(urlsplit, urls)
        if url.username
    ]


def _is_this_machine(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
