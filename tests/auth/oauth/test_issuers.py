"""Which values the claim `iss` may have."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from node.auth.oauth.tokens import configured_verifier
from node.config.settings import load
from node.session.access.token_scopes import Identity
from tests.auth.oauth.signer import AUDIENCE, Signer

SIGNER = Signer()
SIGN_ON = {"sso_client_id": "ui", "sso_issuer": "https://id.test?app=7"}


@pytest.mark.parametrize(
    ("settings", "issuer", "is_accepted"),
    [
        ({}, "https://other.test", True),
        ({}, None, True),
        (SIGN_ON, "https://id.test/", True),
        (SIGN_ON, "https://id.test/tenant", False),
        (SIGN_ON, None, False),
        (SIGN_ON | {"oauth_token_issuers": "*"}, None, True),
        (SIGN_ON | {"oauth_token_issuers": "https://sts.test/"}, "https://sts.test/", True),
        ({"oauth_token_issuers": "a,b"}, "c", False),
    ],
)
def test_issuer(tmp_path: Path, settings: dict[str, str], issuer: str | None, is_accepted: bool) -> None:
    keys = {"oauth_resource_server_id": AUDIENCE, "oauth_keys_file": str(SIGNER.write(tmp_path / "keys"))}
    with closing(configured_verifier(load(None, keys | settings))) as verifier:
        answer = asyncio.run(verifier.check(SIGNER.token(iss=issuer), ""))
    assert isinstance(answer, Identity) if is_accepted else "see oauth_token_issuers" in answer
