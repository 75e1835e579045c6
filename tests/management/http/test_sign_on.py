"""What a node relays to the provider for single sign-on, and what it keeps to itself."""

import asyncio
import json
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import jwt
import pytest
from aiohttp import ClientSession, web
from aiohttp.test_utils import TestServer

from node.auth.oauth.setup import make_sign_on
from node.auth.oauth.sign_on import REQUESTS_PER_S_MAX, SignOn
from node.auth.oauth.tokens import MISSING_CLAIM_TEXT
from node.config.settings import load
from node.management.http import access
from node.management.http.server import build
from node.management.http.sign_on import BODY_BYTES_MAX
from node.runtime.rabbitmq_compat.sign_on import REDIRECT_PATH
from tests.auth.oauth.signer import Signer
from tests.management.status_source import FakeStatusSource

SECRET = "top: secret"
SIGNER = Signer()
ISSUER = "https://id.test"
REFRESH = {"grant_type": "refresh_token", "refresh_token": "r1"}
CODE = {"grant_type": "authorization_code", "code": "c", "code_verifier": "v", "redirect_uri": "https://mq/"}
TOKENS = {"access_token": "a2", "token_type": "Bearer", "refresh_token": "r2"}


class Answer(NamedTuple):
    status: int
    text: str
    headers: Mapping[str, str]


class RefusingSource(FakeStatusSource):
    async def identify(self, user: str, password: str, address: str) -> str:
        return MISSING_CLAIM_TEXT


@dataclass
class Site:
    """A node and its provider. `posts` has the form and the headers of each request for tokens."""

    settings: dict[str, str] = field(default_factory=dict)
    metadata: dict[str, Any] = field(default_factory=dict)
    status: int = 200
    body: object = field(default_factory=lambda: TOKENS)
    posts: list[tuple[dict[str, Any], Mapping[str, str]]] = field(default_factory=list)

    def ask(self, path: str, form: dict[str, str] | None = None, **headers: str) -> Answer:
        return asyncio.run(self._ask(path, form, headers))

    async def _ask(self, path: str, form: dict[str, str] | None, headers: dict[str, str]) -> Answer:
        provider = web.Application()
        provider.router.add_get("/.well-known/openid-configuration", self._describe)
        provider.router.add_post("/token", self._issue)
        async with TestServer(provider) as server:
            settings = {
                "oauth_resource_server_id": "mq",
                "oauth_keys_url": "https://localhost/unused",
                "sso_client_id": "ui",
                "sso_issuer": str(server.make_url("/")),
            }
            app = build(RefusingSource(), sign_on=make_sign_on(load(None, settings | self.settings)))
            async with TestServer(app) as node, ClientSession(headers=headers) as session:
                method = "GET" if form is None else "POST"
                answer = await session.request(method, node.make_url(path), data=form, allow_redirects=False)
                return Answer(answer.status, await answer.text(), answer.headers)

    async def _describe(self, request: web.Request) -> web.Response:
        url = f"http://{request.host}"
        usual = {"issuer": url, "authorization_endpoint": f"{url}/login", "token_endpoint": f"{url}/token"}
        return web.json_response(usual | self.metadata)

    async def _issue(self, request: web.Request) -> web.Response:
        self.posts.append((dict(await request.post()), request.headers))
        return web.json_response(self.body, status=self.status)


def test_anybody_may_read_the_settings_which_have_no_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(access, "is_loopback", lambda _remote: False)
    site = Site({"sso_client_secret": SECRET, "sso_scopes": "email, mq.tag:management"})
    answer = site.ask("/sso/settings")
    assert json.loads(answer.text)["scope"] == "openid email mq.tag:management"
    assert "secret" not in answer.text
    assert answer.headers["Cache-Control"] == "no-store"


def test_node_without_single_sign_on_has_no_such_paths() -> None:
    assert Site({"sso_client_id": ""}).ask("/sso/settings").status == 404


def test_node_adds_the_secret_as_the_provider_takes_it() -> None:
    site = Site({"sso_client_secret": SECRET, "sso_token_params": '{"resource": "mq"}'})
    answer = site.ask("/sso/token", REFRESH | {"client_id": "other", "scope": "more"})
    assert json.loads(answer.text) == TOKENS
    site.metadata["token_endpoint_auth_methods_supported"] = ["client_secret_post"]
    site.ask("/sso/token", REFRESH)
    (basic_form, headers), (form, _) = site.posts
    assert basic_form == REFRESH | {"resource": "mq"}
    assert headers["Authorization"] == f"Basic {b64encode(b'ui:top%3A%20secret').decode()}"
    assert form == basic_form | {"client_id": "ui", "client_secret": SECRET}


@pytest.mark.parametrize(("secret", "origin"), [("", "https://mq"), (SECRET, None)])
def test_only_a_public_client_names_its_origin(secret: str, origin: str | None) -> None:
    site = Site({"sso_client_secret": secret})
    site.ask("/sso/token", REFRESH, **{"Origin": "https://mq", "Sec-Fetch-Site": "same-origin"})
    assert site.posts[0][1].get("Origin") == origin


@pytest.mark.parametrize(
    ("form", "headers"),
    [
        ({"grant_type": "client_credentials"}, {}),
        ({"grant_type": "password", "username": "anna", "password": "x"}, {}),
        (CODE | {"code_verifier": ""}, {}),
        ({}, {}),
        (REFRESH | {"refresh_token": "r" * BODY_BYTES_MAX}, {}),
        (REFRESH, {"Sec-Fetch-Site": "cross-site"}),
    ],
)
def test_other_requests_do_not_reach_the_provider(form: dict[str, str], headers: dict[str, str]) -> None:
    site = Site({"sso_client_secret": SECRET})
    assert (site.ask("/sso/token", form, **headers).status, site.posts) == (400, [])


def test_refusal_says_what_to_change_and_does_not_repeat_the_secret(caplog: pytest.LogCaptureFixture) -> None:
    body = {"error": "invalid_client", "error_description": f"{SECRET}\nis wrong"}
    answer = Site({"sso_client_secret": SECRET}, status=401, body=body).ask("/sso/token", CODE)
    assert answer.status == 400
    for text in (answer.text, caplog.text):
        assert "invalid_client (... is wrong): check sso_client_id" in text


@pytest.mark.parametrize(("status", "body"), [(503, {"error": "busy"}), (400, "a proxy's page"), (200, [])])
def test_fault_of_the_provider_is_no_refusal_and_is_not_repeated(status: int, body: object) -> None:
    site = Site(status=status, body=body)
    assert (site.ask("/sso/token", REFRESH).status, len(site.posts)) == (502, 1)


@pytest.mark.parametrize(
    ("metadata", "text"),
    [
        ({"issuer": "https://other.example"}, "is of the issuer https://other.example"),
        ({"issuer": None}, "is no discovery document"),
        ({"authorization_endpoint": "javascript:alert(1)"}, "the authorization_endpoint of"),
        ({"end_session_endpoint": "javascript:alert(1)"}, "the end_session_endpoint of"),
        ({"token_endpoint": "http://other.example/token"}, "the token_endpoint of"),
    ],
)
def test_wrong_discovery_document_is_refused(metadata: dict[str, Any], text: str) -> None:
    answer = Site(metadata=metadata).ask("/sso/settings")
    assert answer.status == 502
    assert text in answer.text


def test_token_that_the_node_refuses_is_explained_and_not_passed_on() -> None:
    body = TOKENS | {"access_token": SIGNER.token(aud=None, iss=ISSUER)}
    answer = Site({"oauth_token_issuers": ISSUER}, body=body).ask("/sso/token", CODE)
    assert answer.status == 400
    assert json.loads(answer.text)["reason"].endswith("put oauth_resource_server_id into aud")


@pytest.mark.parametrize("form", [CODE, REFRESH])
@pytest.mark.parametrize("issuer", ["https://other.test", f"{ISSUER}/tenant", [ISSUER], None])
def test_nobody_signs_in_with_another_issuer_where_clients_may_have_any(
    form: dict[str, str], issuer: object
) -> None:
    token = jwt.api_jws.encode(json.dumps({"iss": issuer}).encode(), SIGNER.signing_key)
    site = Site({"oauth_issuer": ISSUER, "oauth_token_issuers": "*"}, body=TOKENS | {"access_token": token})
    answer = site.ask("/sso/token", form)
    assert answer.status == 400
    assert "its token is of another issuer" in answer.text


@pytest.mark.parametrize("issuer", [ISSUER, "https://sts.test/"])
def test_own_and_listed_issuers_sign_in(issuer: str) -> None:
    settings = {"oauth_issuer": ISSUER, "oauth_token_issuers": "*,https://sts.test/"}
    site = Site(settings, body=TOKENS | {"access_token": SIGNER.token(iss=issuer)})
    assert site.ask("/sso/token", REFRESH).status == 200


@pytest.mark.parametrize(
    "echo", ["top%3A%20secret", "top%3A+secret", b64encode(b"ui:top%3A%20secret").decode()]
)
def test_secret_is_not_repeated_as_it_was_sent(echo: str) -> None:
    body = {"error": "invalid_request", "error_description": f"cannot read {echo}"}
    answer = Site({"sso_client_secret": SECRET}, status=400, body=body).ask("/sso/token", CODE)
    assert "(cannot read ...)" in answer.text


def test_requests_to_the_provider_have_a_rate_and_save_none_up() -> None:
    sign_on = SignOn(
        load(None, {"oauth_resource_server_id": "mq", "oauth_issuer": ISSUER, "sso_client_id": "ui"})
    )
    for now_s in (100.0, 5000.0):
        waits = [sign_on._take_turn(now_s) for _ in range(REQUESTS_PER_S_MAX + 1)]
        assert (waits[0], waits[-1]) == (0, pytest.approx(1))


def test_logout_needs_neither_endpoint_of_the_provider() -> None:
    site = Site({"sso_logout_url": "https://id.example/bye"})
    assert site.ask("/sso/revoke", {"token": "r1"}).status == 200
    provider = json.loads(site.ask("/sso/settings").text)["provider"]
    assert provider["end_session_endpoint"] == "https://id.example/bye"


def test_redirect_path_leads_to_the_page_under_any_prefix() -> None:
    answer = Site({"sso_redirect_path": REDIRECT_PATH}).ask(f"/{REDIRECT_PATH}?code=a%26b&state=s")
    assert (answer.status, answer.headers["Location"]) == (303, "../../?code=a%26b&state=s")
