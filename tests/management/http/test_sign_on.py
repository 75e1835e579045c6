"""What a node relays to the provider for single sign-on, and what it keeps to itself."""

import asyncio
import json
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import jwt
import pytest
from aiohttp import ClientSession, web
from aiohttp.test_utils import TestServer

from node.auth.oauth.setup import make_sign_on
from node.auth.oauth.sign_on import PLACES, REQUESTS_PER_S_MAX, SignOn
from node.auth.oauth.tokens import MISSING_CLAIM_TEXT
from node.config.settings import ConfigError, load
from node.management.http import access
from node.management.http.server import build
from node.management.http.sign_on import BODY_BYTES_MAX
from node.runtime.rabbitmq_compat.sign_on import REDIRECT_PATH
from node.session.access.token_scopes import Identity
from tests.auth.oauth.signer import Signer
from tests.management.status_source import FakeStatusSource

SECRET = "top: secret"
SIGNER = Signer()
ISSUER = "https://id.test"
REFRESH = {"grant_type": "refresh_token", "refresh_token": "r1"}
CODE = {"grant_type": "authorization_code", "code": "c", "code_verifier": "v", "redirect_uri": "https://mq/"}
TOKENS = {"access_token": "a2", "token_type": "Bearer", "refresh_token": "r2"}
ACCEPTED_TOKEN = SIGNER.token(sub="accepted")


class Answer(NamedTuple):
    status: int
    text: str
    headers: Mapping[str, str]


class RefusingSource(FakeStatusSource):
    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        return Identity("anna") if password == ACCEPTED_TOKEN else MISSING_CLAIM_TEXT


@dataclass
class Site:
    """A node and its provider. `posts` has the form and the headers of each request for tokens.

    The provider answers about the refresh token "made-up" only after `ends_stall`.
    """

    settings: dict[str, str] = field(default_factory=dict)
    metadata: dict[str, Any] = field(default_factory=dict)
    status: int = 200
    body: object = field(default_factory=lambda: TOKENS)
    refusal_of: Callable[[Mapping[str, Any]], str | None] = lambda _form: None
    ends_stall: asyncio.Event = field(default_factory=asyncio.Event)
    posts: list[tuple[dict[str, Any], Mapping[str, str]]] = field(default_factory=list)

    def ask(self, path: str, form: dict[str, str] | None = None, **headers: str) -> Answer:
        return asyncio.run(self._ask(path, form, headers))

    async def _ask(self, path: str, form: dict[str, str] | None, headers: dict[str, str]) -> Answer:
        async with self.served() as node, ClientSession(headers=headers) as session:
            method = "GET" if form is None else "POST"
            answer = await session.request(method, node.make_url(path), data=form, allow_redirects=False)
            return Answer(answer.status, await answer.text(), answer.headers)

    @asynccontextmanager
    async def served(self) -> AsyncIterator[TestServer]:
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
            async with TestServer(app) as node:
                yield node

    async def _describe(self, request: web.Request) -> web.Response:
        url = f"http://{request.host}"
        usual = {"issuer": url, "authorization_endpoint": f"{url}/login", "token_endpoint": f"{url}/token"}
        return web.json_response(usual | self.metadata)

    async def _issue(self, request: web.Request) -> web.Response:
        form = dict(await request.post())
        self.posts.append((form, request.headers))
        if form.get("refresh_token") == "made-up":
            await self.ends_stall.wait()
        if error := self.refusal_of(form):
            return web.json_response({"error": error}, status=400)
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


@pytest.mark.parametrize("method", ["client_secret_basic", "client_secret_post"])
@pytest.mark.parametrize("offered", [[], ["client_secret_basic", "client_secret_post"]])
def test_setting_chooses_how_the_secret_is_sent(method: str, offered: list[str]) -> None:
    settings = {"sso_client_secret": SECRET, "sso_client_auth_method": method}
    site = Site(settings, {"token_endpoint_auth_methods_supported": offered})
    site.ask("/sso/token", REFRESH)
    [(form, headers)] = site.posts
    assert ("client_secret" in form) == (method == "client_secret_post")
    assert ("Authorization" in headers) == (method == "client_secret_basic")


def test_method_without_a_secret_is_refused() -> None:
    with pytest.raises(ConfigError, match="needs sso_client_secret"):
        load(None, {"sso_client_auth_method": "client_secret_post"})


@pytest.mark.parametrize(
    ("scopes", "errors", "sent", "status"),
    [
        ("api://mq/use", {None: "invalid_request"}, ["openid api://mq/use"], 200),
        ("mq/.default", {None: "invalid_request"}, ["openid mq/.default"], 200),
        ("api://mq/use", {"openid api://mq/use": "invalid_scope"}, ["openid api://mq/use", None], 200),
        ("mq.read:*/*", {}, [None], 200),
        ("use", {None: "invalid_request"}, [None, "openid use"], 200),
        ("use", {None: "invalid_grant"}, [None], 400),
        ("use", {None: "invalid_request", "openid use": "invalid_request"}, [None, "openid use"], 400),
    ],
)
def test_renewal_names_the_scopes_where_the_provider_needs_them(
    scopes: str, errors: dict[str | None, str], sent: list[str | None], status: int
) -> None:
    site = Site({"sso_scopes": scopes}, refusal_of=lambda form: errors.get(form.get("scope")))
    assert site.ask("/sso/token", REFRESH).status == status
    assert [form.get("scope") for form, _ in site.posts] == sent


def test_strangers_are_refused_at_once_and_displace_nobody_who_is_logged_in() -> None:
    """They make up their addresses, and hold all their places until the test ends."""
    site = Site(refusal_of=lambda form: "invalid_grant" if form["refresh_token"] == "made-up" else None)

    async def run() -> None:
        async with site.served() as node, ClientSession() as session:

            async def renew(token: str, headers: dict[str, str]) -> int:
                form = REFRESH | {"refresh_token": token}
                return (await session.post(node.make_url("/sso/token"), data=form, headers=headers)).status

            assert await renew("r1", {}) == 200
            flood = [
                asyncio.create_task(renew("made-up", {"X-Forwarded-For": f"192.0.2.{number}"}))
                for number in range(PLACES.running + PLACES.waiting + 1)
            ]
            assert await next(asyncio.as_completed(flood)) == 503
            assert await renew("r2", {}) == 200
            assert await renew("of another node", {"Authorization": f"Bearer {ACCEPTED_TOKEN}"}) == 200
            forged = {"Authorization": f"Bearer {SIGNER.token()}", "X-Forwarded-For": "192.0.2.255"}
            assert await renew("r1", forged) == 503
            for each in flood:
                each.cancel()
            site.ends_stall.set()

    asyncio.run(run())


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
