"""The log lines and errors that the manual tells operators to look for are those of the code."""

from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCE = "".join(
    file.read_text() for package in ("node", "cluster") for file in (ROOT / package).rglob("*.py")
)
QUOTES = {
    "containers": ["Server startup complete"],
    "joining": [
        "does not answer",
        "has another cluster_secret",
        "fails at TLS",
        "runs a Warren older than 1.3",
        "could not reach it at",
        "is no member any more",
    ],
    "oauth": [
        "its token is for another service",
        "its token is not valid yet",
        "no known key has signed its token",
        "cannot fetch",
        "gives no rights",
        "its token is of another issuer",
    ],
    "troubleshooting": ["waits for disk space", "low on memory"],
    "upgrade": ["older programs are refused now"],
    "upgrade-from-older": ["the cluster has reached version"],
}
"""Page of docs/operations/ -> what it quotes."""


@pytest.mark.parametrize(("page", "quote"), [(page, quote) for page in QUOTES for quote in QUOTES[page]])
def test_quote_is_on_its_page_and_in_the_code(page: str, quote: str) -> None:
    is_on_page = quote in (ROOT / f"docs/operations/{page}.md").read_text()
    is_in_code = quote in SOURCE
    assert (is_on_page, is_in_code) == (True, True)
