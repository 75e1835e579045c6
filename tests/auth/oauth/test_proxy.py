"""Keys are fetched through the proxy that the environment names."""

import json
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.auth.oauth.key_sources import Issuer
from node.auth.oauth.keys import KeysError
from node.net.tls.ca import CertificateAuthority
from tests.auth.oauth.server import Answers
from tests.auth.oauth.signer import Signer
from tests.forward_proxy import ForwardProxy, forward_proxy


@pytest.fixture
def issuer(tmp_path: Path) -> Iterator[Issuer]:
    with Answers(CertificateAuthority(tmp_path), Signer().key_set) as answers:
        answers.pages["/discovery"] = json.dumps({"jwks_uri": f"{answers.url}/keys"}).encode()
        yield Issuer(f"{answers.url}/discovery", tmp_path / "authority.pem")


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[ForwardProxy]:
    with forward_proxy(monkeypatch) as running:
        yield running


@pytest.mark.parametrize(
    ("variables", "tunnels"),
    [
        ({"HTTPS_PROXY": "http://{}"}, 2),
        ({"https_proxy": "{}", "NO_PROXY": "example.org"}, 2),
        ({"HTTPS_PROXY": "http://{}", "NO_PROXY": "example.org, localhost"}, 0),
        ({"HTTP_PROXY": "http://{}"}, 0),
    ],
)
def test_variables_decide(
    issuer: Issuer,
    proxy: ForwardProxy,
    monkeypatch: pytest.MonkeyPatch,
    variables: dict[str, str],
    tunnels: int,
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(proxy.address))
    assert issuer.read()
    assert [head.partition(":")[0] for head in proxy.heads] == ["CONNECT localhost"] * tunnels


def test_password_of_the_proxy_is_sent_and_never_shown(
    issuer: Issuer, proxy: ForwardProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    proxy.refusal = "407 Proxy Authentication Required"
    monkeypatch.setenv("HTTPS_PROXY", f"http://anna:top%40secret@{proxy.address}")
    with pytest.raises(KeysError, match=f"through the proxy http://{proxy.address}.*407") as refused:
        issuer.read()
    assert f"Basic {b64encode(b'anna:top@secret').decode()}" in proxy.heads[0]
    monkeypatch.setenv("HTTPS_PROXY", "http://anna:top/secret@127.0.0.1:1")
    with pytest.raises(KeysError, match="HTTPS_PROXY is not") as malformed:
        issuer.read()
    assert "top" not in f"{refused.value} {malformed.value}"
