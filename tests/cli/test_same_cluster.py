"""A suggested command, pasted as it is, reaches the cluster that has suggested it."""

import os
import shlex

import pytest

from node.cli.main import main
from node.cli.same_cluster import SameCluster
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import OPERATOR, QUEUE, policy
from tests.management.api.sockets import served

__all__ = ["served"]


@pytest.fixture(params=["--url", "--context"])
def options(request: pytest.FixtureRequest, served: ApiDriver, monkeypatch, tmp_path) -> list[str]:
    """Without them, a command fails."""
    url = os.environ["WARREN_URL"]
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("WARREN_URL", "ftp://nowhere")
    assert main(["context", "add", "prod", "--url", url]) == 0
    return [request.param, url if request.param == "--url" else "prod"]


def paste(text: str) -> list[int]:
    assert ":right" not in text
    line = text[text.index(": warren ") + 2 :].splitlines()[0].replace(":PASSWORD@", ":right@")
    return [main(shlex.split(each)[1:]) for each in line.split(" && ")]


def test_remedy_of_a_change(served: ApiDriver, options: list[str], capsys) -> None:
    served("PUT", QUEUE, {"durable": True, "arguments": {"x-max-length": 10}})
    served("PUT", OPERATOR, policy({"max-length": 20}))
    assert main(["policies", "set", "p", "^jobs", "max-length=30", *options]) == 0
    assert paste(capsys.readouterr().err) == [0, 0]
    assert served("GET", QUEUE).json["settings"]["max-length"]["value"] == 30


def test_remedy_of_a_declaration(served: ApiDriver, options: list[str], capsys) -> None:
    served("PUT", "operator-policies/%2F/-cap", policy({"max-length": 5}))
    assert main(["queues", "declare", "jobs", "--argument=x-max-length=9", *options]) == 0
    assert paste(capsys.readouterr().err) == [0]
    assert served("GET", QUEUE).json["settings"]["max-length"]["value"] == 9


def test_remedies_of_the_doctor(served: ApiDriver, options: list[str], capsys) -> None:
    served("PUT", QUEUE, {"durable": True})
    assert main(["doctor", *options]) == 1
    out = capsys.readouterr().out
    commands = [line for line in out.splitlines() if line.startswith("    warren ") and "delete" not in line]
    assert [paste(f": {each.strip()}") for each in commands] == [[0]] * 2
    assert f"on this cluster, add {options[0]}" in out


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("mq:1", "http://mq:1"),
        ("https://guest:guest@mq/?secret", "https://mq"),
        ("http://a%40b:secret@[::1]:1", "'http://a%40b:PASSWORD@[::1]:1'"),
        ("http://:token@mq", "http://:PASSWORD@mq"),
    ],
)
def test_url_has_no_password(url: str, shown: str) -> None:
    assert SameCluster.of(url).command("warren x") == f"warren x --url {shown}"


def test_names_stay_as_they_are() -> None:
    names = shlex.join(["&&", "--", "it's  && -- b", "", ": warren x"])
    line = "queue 'a: warren b' is capped: warren x{0} -- " + names + " && warren y{0}"
    assert SameCluster("--context c").sentence(line.format("")) == line.format(" --context c")
