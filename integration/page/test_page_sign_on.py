"""Single sign-on in a real Chromium, against oidc-provider."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from integration.harness import HOST, Cluster, Node, claim_ports
from integration.helpers.nginx import WITH_PREFIX, needs_nginx, nginx
from integration.page.browser import needs_browser, run_scenario
from node.net.tls.ca import CertificateAuthority
from node.runtime.rabbitmq_compat.sign_on import REDIRECT_PATH

CLIENT_SECRET = "only the nodes know this"

pytestmark = [needs_browser, needs_nginx]


class Sites(NamedTuple):
    """Three nodes behind the manual's nginx, a single node, and what runs a scenario with both."""

    balanced: list[Node]
    single: Node
    play: Callable[[str], None]


@pytest.fixture
def sites(tmp_path: Path) -> Iterator[Sites]:
    ca = CertificateAuthority(tmp_path)
    certificate, key = ca.make("provider", ["localhost"])
    lock, port = claim_ports(1)
    tokens = {
        "oauth_resource_server_id": "rabbitmq",
        "oauth_issuer": f"https://localhost:{port}",
        "oauth_ca_file": str(ca.file),
        "oauth_scope_claims": ["roles"],
        "oauth_user_claims": ["preferred_username"],
    }
    confidential = {
        "sso_client_id": "confidential",
        "sso_client_secret": CLIENT_SECRET,
        "http_password_login": False,
        "http_password_users": ["robot"],
        "default_user": "robot",
        "default_password": "robot",
    }
    public = {"sso_client_id": "public", "sso_redirect_path": REDIRECT_PATH, "oauth_token_issuers": ["*"]}
    with (
        lock,
        Cluster(tmp_path / "three", 3, tokens | confidential) as three,
        Cluster(tmp_path / "one", 1, tokens | public) as one,
        nginx(WITH_PREFIX, three.nodes, tmp_path) as proxy_port,
    ):
        play = partial(
            run_scenario,
            node=one.nodes[0],
            commands={"kill": three.nodes[0].kill},
            BALANCED=f"https://{HOST}:{proxy_port}/warren/",
            ISSUER=f"https://localhost:{port}",
            CERTIFICATE=str(certificate),
            KEY=str(key),
            CLIENT_SECRET=CLIENT_SECRET,
        )
        yield Sites(three.nodes, one.nodes[0], play)
        assert not any(CLIENT_SECRET in node.log() for node in three.nodes)


def test_logins_logout_and_refusals(sites: Sites) -> None:
    sites.play("sign-on")
    refused = sites.balanced[1].command("queues")
    assert refused.returncode == 1
    assert "passwords are switched off for HTTP" in refused.stderr
    assert "its token is for another service" in sites.single.log()


def test_login_outlasts_its_tokens_its_node_and_an_outage_of_the_provider(sites: Sites) -> None:
    sites.play("sign-on-troubles")
