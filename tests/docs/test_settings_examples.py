"""A node accepts each example of settings in the manual, and the chart accepts each example of its values."""

import re
import shlex
from itertools import pairwise
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from node.cli.main import main
from node.net.tls.ca import CertificateAuthority
from tests.docs.manual import Passage, all_blocks, find_blocks
from tests.helm.chart import render
from tests.helm.tool import needs_helm

SETTINGS = find_blocks("*", "toml")
VALUES = [
    *find_blocks("docs/operations/kubernetes.md", "yaml"),
    *find_blocks("docs/reference/helm-chart.md", "yaml"),
]
OAUTH = 'oauth_resource_server_id = "rabbitmq"\noauth_keys_file = "signer.pem"\n'
"""The later blocks of the page on OAuth 2 only add to settings such as these."""


@pytest.fixture(scope="module")
def etc(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """In place of /etc/warren, with the files that the examples name."""
    folder = tmp_path_factory.mktemp("etc")
    authority = CertificateAuthority(folder)
    authority.make("n1", ["n1.example.com"])
    for name in ("ca.pem", "east-ca.pem"):
        (folder / name).write_bytes(authority.file.read_bytes())
    for name in ("cluster-secret", "client-secret", "follower-password", "password"):
        (folder / name).write_text("a-secret-of-a-test-that-is-long-enough")
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048).public_key()
    (folder / "signer.pem").write_bytes(key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    return folder


@pytest.mark.usefixtures("one_parser", "no_system_cas")
@pytest.mark.parametrize("block", SETTINGS, ids=lambda block: block.place)
def test_node_accepts_the_settings(etc: Path, monkeypatch: pytest.MonkeyPatch, block: Passage) -> None:
    """The check opens no port and asks no server."""
    monkeypatch.chdir(etc)
    is_addition = block.page.endswith("/oauth.md") and "oauth_resource_server_id" not in block
    needed = OAUTH if is_addition else ""
    Path("warren.toml").write_text(needed + block.replace("/etc/warren", str(etc)))
    assert main(["serve", "--config", "warren.toml", "--check"]) == 0


@needs_helm
@pytest.mark.parametrize("block", VALUES, ids=lambda block: block.place)
def test_chart_accepts_the_values(tmp_path: Path, block: Passage) -> None:
    (file := tmp_path / "values.yaml").write_text(block)
    rendered = render("--values", str(file))
    secrets = re.findall(r"(?m)Secret: (\S+)", block)
    assert "kind: StatefulSet" in rendered
    assert [name for name in secrets if name not in rendered] == []


@needs_helm
def test_chart_accepts_what_the_commands_set() -> None:
    """The commands themselves need a Kubernetes and a registry."""
    text = "".join(all_blocks()).replace("\\\n", "")
    commands = re.findall(r"(?m)^helm (?:install|upgrade) .*--set .*", text)
    assert commands
    lines = [shlex.split(command, comments=True) for command in commands]
    for values in {tuple(value for flag, value in pairwise(words) if flag == "--set") for words in lines}:
        assert "kind: StatefulSet" in render(*[f"--set={value}" for value in values]), values
