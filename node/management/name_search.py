"""The `search` of the API's lists, which looks at all names that a row shows."""


def matches_search(text: str, vhost: str, *names: str | None) -> bool:
    """Whether a name contains the text, in any case. The default vhost is seldom shown, and "/" is in many names."""
    text = text.lower()
    return any(text in name.lower() for name in (*names, vhost != "/" and vhost) if name)
