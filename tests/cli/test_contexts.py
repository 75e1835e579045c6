"""Contexts: what is stored, which cluster a command asks, and where a password goes."""

import argparse
import io
import json
import os
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.cli.destructive import DESTRUCTIVE_COMMANDS
from node.cli.main import _parser
from node.cli.rabbitmq_tools.api import local_target
from node.config.settings import load
from node.net.tls.ca import CertificateAuthority
from tests.cli.sites import Run, Site, folder, run, serving

__all__ = ["folder", "run"]  # fixtures

pytestmark = pytest.mark.usefixtures("one_parser")
PASSWORD = "s3cr@t"


@pytest.fixture(autouse=True)
def local(monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    with serving(Site("local")) as site:
        monkeypatch.setattr("node.cli.api_client.DEFAULT_URL", site.url)
        yield site


@pytest.fixture
def prod(run: Run) -> Iterator[Site]:
    """The current context."""
    with serving(Site("shop")) as site:
        assert run("context", "add", "prod", "--url", site.url.replace("//", "//anna:s3cr%40t@"))[0] == 0
        assert run("context", "use", "prod")[0] == 0
        yield site


@pytest.fixture
def other(run: Run) -> Iterator[Site]:
    with serving(Site("other")) as site:
        assert run("context", "add", "other", "--url", site.url)[0] == 0
        yield site


def type_in(monkeypatch: pytest.MonkeyPatch, typed: bytes) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(typed)))


def commands_below(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield command
                yield from commands_below(command)


COMMANDS = {each.prog.removeprefix("warren "): each for each in commands_below(_parser())}


def test_password_leaves_the_url_for_a_private_file(run: Run, prod: Site, folder: Path) -> None:
    assert json.loads((folder / "contexts/prod.json").read_text())["url"] == prod.url
    modes = {path.name: path.stat().st_mode & 0o777 for path in (folder, *folder.rglob("*"))}
    assert modes == {"warren": 0o700, "contexts": 0o700, "prod.json": 0o600, "current-context": 0o600}
    assert run("context", "list")[1].splitlines()[1].split() == ["*", "prod", prod.url, "anna"]
    assert [(row["name"], row["is_current"]) for row in json.loads(run("context", "--json")[1])] == [
        ("prod", True)
    ]


def test_adding_a_context_redirects_no_command(run: Run, other: Site, local: Site) -> None:
    run("users")
    assert (local.requests, other.requests) == (["GET /api/users"], [])


@pytest.mark.parametrize("line", ["users", "status --json", "standby role"])
def test_current_context_is_asked_with_its_login(line: str, run: Run, prod: Site, local: Site) -> None:
    assert run(*line.split())[0] == 0
    assert (prod.logins, local.logins) == ({f"anna:{PASSWORD}"}, set())


@pytest.mark.parametrize(
    ("line", "variables"),
    [
        ("users --url {url}", {}),
        ("users --url {url}", {"WARREN_CONTEXT": "prod"}),
        ("users", {"WARREN_URL": "{url}"}),
        ("users", {"WARREN_URL": "{url}", "WARREN_CONTEXT": "prod"}),
        ("users", {"WARREN_CONTEXT": "other"}),
        ("users --context other", {"WARREN_URL": "{prod}", "WARREN_CONTEXT": "prod"}),
        ("users --context other list", {}),
        ("users list --context other", {}),
        ("--context other users list", {}),
        ("--context=other users", {}),
    ],
)
def test_option_goes_before_variable_and_variable_before_current_context(
    line: str,
    variables: dict[str, str],
    run: Run,
    prod: Site,
    *,
    other: Site,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(url=other.url, prod=prod.url))
    assert run(*line.format(url=other.url).split())[0] == 0
    assert (other.logins, prod.logins) == ({"guest:guest"}, set())


def test_script_with_the_login_of_the_node_stays_on_this_machine(
    run: Run, prod: Site, local: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WARREN_DEFAULT_PASSWORD", "cups")
    run("users")
    assert (local.logins, prod.logins) == ({"guest:cups"}, set())
    assert "WARREN_DEFAULT_PASSWORD is set" in run("context", "use", "prod")[2]


@pytest.mark.usefixtures("prod")
def test_rabbitmqctl_and_a_node_ignore_contexts(local: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WARREN_CONTEXT", "prod")
    monkeypatch.setenv("ADDRESSES_FILE", os.devnull)
    assert local_target()[:3] == (local.url, "guest", "guest")
    assert load(None, {}).name == "n1"


@pytest.mark.parametrize(
    "line",
    [
        "users --context prod --url {url}",
        "--context prod users --url {url}",
        "migrate --from {url} --fallback-url {url}",
        "bench --amqp localhost:{port}",
    ],
)
def test_password_goes_to_no_other_address(line: str, run: Run, prod: Site, other: Site) -> None:
    code, _, error = run(*line.format(url=other.url, port=other.server_port).split())
    assert code != 0
    assert "context" in error.splitlines()[-1].removesuffix("(context prod)")
    assert (other.requests, set(prod.requests) - {"GET /api/cluster-name"}) == ([], set())


def test_replaced_context_keeps_no_old_password(run: Run, prod: Site, other: Site) -> None:
    assert "replaced" in run("context", "add", "prod", "--url", other.url)[1]
    run("users")
    assert (other.logins, prod.logins) == ({"guest:guest"}, set())


@pytest.mark.parametrize("line", ["context use --none", "context delete prod"])
def test_way_back_to_this_machine(line: str, run: Run, prod: Site, local: Site) -> None:
    assert "this machine" in run(*line.split())[1]
    run("users")
    assert (local.requests, prod.requests) == (["GET /api/users"], [])


def test_password_comes_from_a_pipe_or_from_a_file_at_each_use(
    run: Run, other: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    type_in(monkeypatch, f"{PASSWORD}\r\n".encode())
    run("context", "add", "piped", "--url", other.url, "--user", "anna")
    run("users", "--context", "piped")
    (tmp_path / "password").write_text("first")
    monkeypatch.chdir(tmp_path)
    run("context", "add", "filed", "--url", other.url, "--user", "ben", "--password-file", "password")
    monkeypatch.chdir("/")
    (tmp_path / "password").write_bytes("second\r\n".encode("utf-8-sig"))
    run("users", "--context", "filed")
    assert other.logins == {f"anna:{PASSWORD}", "ben:second"}


def test_tls_files_serve_their_context_only(run: Run, tmp_path: Path) -> None:
    ca = CertificateAuthority(tmp_path / "certs")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca.file)
    tls.load_cert_chain(*ca.make("n1", ["127.0.0.1"]))
    tls.verify_mode = ssl.CERT_REQUIRED
    certificate, key = ca.make("anna")
    saved = tmp_path / "saved by notepad.pem"
    saved.write_bytes(ca.file.read_text().replace("\n", "\r\n").encode("utf-8-sig"))
    with serving(Site("shop", tls)) as site:
        files = ("--ca-file", saved, "--certificate-file", certificate, "--key-file", key)
        run("context", "add", "prod", "--url", site.url, *files)
        run("context", "use", "prod")
        assert (run("users")[0], run("status", "--json")[0]) == (0, 0)
        assert "CERTIFICATE_VERIFY_FAILED" in run("users", "--url", site.url)[2]
        with serving(Site("other", tls)) as other:
            site.redirects_to = other.url
            code, _, said = run("users")
        assert (code, other.requests) == (1, [])
        assert f"redirects to '{other.url}', " in said


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("context add ../a --url {url}", "the name of a context has"),
        ("context add http://a:s3cr@b --url {url}", "the name of a context has"),
        ("context add a --url http://a:s3cr/t@b", "--url: expected http://user:password@host:port"),
        ("context add a --url {url} --ca-file {file}", "--url must begin with https://"),
        (
            "context add a --url https://127.0.0.1 --ca-file {file}",
            f"--ca-file: {__file__} must have certificates",
        ),
        ("context add a --url https://127.0.0.1 --key-file {file}", "--key-file needs --certificate-file"),
        ("context add a --url {url} --password-file {file}", "a password needs a user"),
        ("context add a --url {url} --user a --password-file {file}.no", "--password-file: cannot read"),
        ("context add a --url http://a:s3cr@127.0.0.1 --user b", "--user and --url name different users"),
        ("context use a", "there is no context 'a'"),
        ("context delete ../current-context", "there is no context of that name"),
        ("users --context http://a:s3cr@b", "--context: there is no context of that name"),
        ("users --context=", "--context is empty"),
        ("--context a completion bash", "--context: this command asks no cluster"),
    ],
)
def test_mistake_gets_one_line_and_stores_nothing(
    line: str, error: str, run: Run, local: Site, folder: Path
) -> None:
    code, _, said = run(*line.format(url=local.url, file=__file__).split())
    assert (code, said.count("\n")) == (2, 1)
    assert said.startswith(f"warren: {error}")
    assert (folder.exists(), local.requests) == (False, [])


@pytest.mark.parametrize(
    "text",
    [
        None,
        "",
        "[]",
        '{"url": 5}',
        '{"url": "a", "pasword": "s3cr"}',
        '{"url": "http://a:s3cr@b"}',
        '{"url": "127.0.0.1:1", "password": "s3cr"}',
    ],
)
def test_broken_current_context_never_means_another_cluster(
    text: str | None, run: Run, prod: Site, local: Site, folder: Path
) -> None:
    file = folder / "contexts/prod.json"
    file.unlink() if text is None else file.write_text(text)
    assert run("purge", "orders")[0] == 2
    assert (local.requests, prod.requests) == ([], [])
    assert (run("context", "list")[0], run("users", "--url", local.url)[0]) == (0, 0)


def test_password_that_others_can_read_is_warned_of(run: Run, prod: Site, folder: Path) -> None:
    (folder / "contexts/prod.json").chmod(0o644)
    assert "give it the mode 600" in run("users")[2]
    assert prod.requests


def test_home_serves_without_an_absolute_xdg_config_home(
    run: Run, local: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", "relative")
    run("context", "add", "a", "--url", local.url)
    assert (tmp_path / "home/.config/warren/contexts/a.json").exists()
    monkeypatch.delenv("HOME")
    assert (run("users")[0], run("context", "add", "a", "--url", local.url)[0]) == (0, 2)


def test_every_command_that_takes_a_url_takes_a_context() -> None:
    with_url = {words for words, each in COMMANDS.items() if "--url" in each._option_string_actions}
    with_context = {words for words, each in COMMANDS.items() if "--context" in each._option_string_actions}
    assert with_url - with_context == {"context add"}


def test_table_of_destructive_commands_is_whole() -> None:
    verbs = (
        "delete",
        "purge",
        "forget",
        "truncate",
        "close",
        "remove",
        "drop",
        "move",
        "restart",
        "unprotect",
    )
    suspects = {words for words in COMMANDS if words.split()[-1].startswith(verbs)}
    assert suspects - DESTRUCTIVE_COMMANDS.keys() == {"backup delete", "context delete"}
    for words, argument in DESTRUCTIVE_COMMANDS.items():
        assert argument in (None, *[action.dest for action in COMMANDS[words]._actions])


def test_destructive_command_names_the_cluster_of_its_context(run: Run, prod: Site) -> None:
    _, out, err = run("vhosts", "delete", "old")
    assert err == f"warren: on the cluster shop at {prod.url} (context prod)\n"
    assert "shop" not in out
    assert run("vhosts")[2] == ""


def test_without_a_context_only_a_terminal_is_told(
    run: Run, local: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, piped, err = run("vhosts", "delete", "old")
    assert (err, local.requests) == ("", ["DELETE /api/vhosts/old"])
    local.name = "shop\x1b[2J"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert run("vhosts", "delete", "old")[1] == f"on the cluster shop\\x1b[2J at {local.url}:\n{piped}"


def test_question_names_the_cluster(run: Run, local: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    type_in(monkeypatch, b"no\n")
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    code, out, _ = run("standby", "unretire")
    assert code == 1
    assert out.endswith(f"This is the cluster local at {local.url}. Let this cluster serve again? (yes/no) ")
