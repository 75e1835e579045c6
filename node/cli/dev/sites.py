"""Two clusters of `warren dev` on one machine: where each lives unless flags say otherwise, and whom one follows."""

from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from node.config.settings import load

NODES_MAX: Final = 9


class SiteDefaults(NamedTuple):
    """Each field is the default of the flag with its name."""

    data: Path
    amqp_port: int
    http_port: int
    cluster_port: int


FIRST_SITE: Final = SiteDefaults(Path("warren-data"), 5672, 15672, 7672)
# The further processes of the first site's nodes have cluster ports up to 9180.
SECOND_SITE: Final = SiteDefaults(Path("warren-standby"), 5772, 15772, 9672)


def normalize_primary_urls(text: str) -> str:
    """The setting for `--standby-of`, which may lack scheme and account as `--url` may. Raises ConfigError."""
    urls = [url if "://" in url else f"http://{url}" for each in text.split(",") if (url := each.strip())]
    if urls and "@" not in text:
        urls[0] = urls[0].replace("://", "://guest:guest@", 1)
    return ",".join(load(None, {"standby_of": ",".join(urls)}).standby_of)


def default_site(standby_of: str | None) -> SiteDefaults:
    """A standby is the second site, unless it follows that one: this is the way back."""
    if not standby_of:
        return FIRST_SITE
    url = urlsplit(standby_of.partition(",")[0])
    is_here = url.hostname in ("127.0.0.1", "localhost", "::1")
    # The ports with TLS lie below that of the first node.
    is_second = is_here and abs((url.port or 0) - SECOND_SITE.http_port) <= NODES_MAX
    return FIRST_SITE if is_second else SECOND_SITE
