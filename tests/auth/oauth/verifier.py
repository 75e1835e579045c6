"""Checks tokens as a node with certain settings does."""

import asyncio
from collections.abc import Mapping
from typing import Any

from node.auth.oauth.setup import make_token_verifier
from node.config.settings import Config
from node.session.access.token_scopes import Identity
from tests.auth.oauth.signer import AUDIENCE


def check_with(settings: Mapping[str, Any], *tokens: str) -> list[Identity | str]:
    """The answers, one after the other. Args: settings: without `oauth_`."""
    named = {f"oauth_{name}": value for name, value in {"resource_server_id": AUDIENCE, **settings}.items()}
    checker = make_token_verifier(Config(**named))
    assert checker is not None

    async def main() -> list[Identity | str]:
        try:
            return [await checker.check(token, "given") for token in tokens]
        finally:
            checker.close()

    return asyncio.run(main())
