"""Settings: where they come from, which goes first, and the one line that a wrong one gives."""

import json
import re
from pathlib import Path

import pytest

from node.config.addresses import Address, parse_address
from node.config.settings import SECRETS, Config, ConfigError, load

SECRET = "c2VjcmV0IG9mIGEgdGVzdA"

ROOT = Path(__file__).parents[2]


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    import os

    for name in [name for name in os.environ if name.startswith("WARREN_")]:
        monkeypatch.delenv(name)


def write(path: Path, text: str) -> Path:
    file = path / "warren.toml"
    file.write_text(text)
    return file


def load_error(file: Path | None, flags: dict[str, str]) -> str:
    with pytest.raises(ConfigError) as caught:
        load(file, flags)
    assert "\n" not in str(caught.value)
    return str(caught.value)


def test_defaults_are_a_node_that_is_alone() -> None:
    config = load(None, {})
    assert config.amqp == (Address("127.0.0.1", 5672),)
    assert [("n1", Address("127.0.0.1", 7672))] == list(config.members)
    assert config.may_bootstrap
    assert config.message_size_bytes_max == 16 << 20
    assert config.loopback_users == ("guest",)


def test_flag_goes_before_variable_and_variable_before_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = write(tmp_path, 'shards = 1\nreplicas = 1\nheartbeat_s = 1\nhttp = "127.0.0.1:1"')
    monkeypatch.setenv("WARREN_REPLICAS", "2")
    monkeypatch.setenv("WARREN_HEARTBEAT_S", "2")
    config = load(file, {"heartbeat_s": "3"})
    assert (config.shards, config.replicas, config.heartbeat_s, config.http.port) == (1, 2, 3, 1)


def test_variable_in_lower_case_has_the_same_precedence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("warren_replicas", "2")
    monkeypatch.setenv("warren_heartbeat_s", "2")
    config = load(write(tmp_path, "replicas = 1"), {"heartbeat_s": "3"})
    assert (config.replicas, config.heartbeat_s) == (2, 3)


@pytest.mark.parametrize(
    "text", ['peers = "b=h:2,a=h:1"', 'peers = ["b=h:2", "a=h:1"]', 'peers = { b = "h:2", a = "h:1" }']
)
def test_peers_are_numbered_by_name(tmp_path: Path, text: str) -> None:
    config = load(write(tmp_path, text), {"name": "b", "cluster_secret": SECRET})
    assert [peer.name for peer in config.members] == ["a", "b"]


SIZES = [name for name in Config.model_fields if "_bytes_" in name]
NUMBERS = [name for name, field in Config.model_fields.items() if field.annotation is int]


@pytest.mark.parametrize("name", SIZES)
def test_size_is_read_in_full_or_refused(name: str) -> None:
    """A reader that takes the beginning for the whole would give a node one byte, or exabytes."""
    assert getattr(load(None, {"disk_free_bytes_min": "0", name: "64MiB"}), name) == 64 << 20
    assert load_error(None, {name: "64,5 MiB"}) == (
        f"--{name.replace('_', '-')}: '64,5 MiB' is not a size in bytes, such as 1073741824 or 64MiB"
    )


@pytest.mark.parametrize("name", NUMBERS)
def test_number_is_not_a_truth_value(tmp_path: Path, name: str) -> None:
    """Python takes `true` for 1: a cluster of one shard."""
    file = write(tmp_path, f"{name} = true")
    assert load_error(file, {}).startswith(f"{file}: {name}: True is not a ")


def test_size_as_a_template_writes_it_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WARREN_DISK_FREE_BYTES_MIN", "1.073741824e+09")
    assert load(None, {}).disk_free_bytes_min == 1 << 30


@pytest.mark.parametrize("given", [{}, {"disk_free_bytes_min": "128MiB"}])
def test_free_space_that_the_store_can_never_have_is_lowered(given: dict[str, str]) -> None:
    """Publishers would wait for ever."""
    config = load(None, {"store_size_bytes_max": "128MiB", **given})
    assert config.disk_free_bytes_min == 64 << 20
    assert config.notes == (
        "disk_free_bytes_min is not less than store_size_bytes_max, so half of the store is kept free instead: 64 MiB",
    )


@pytest.mark.parametrize("size", ["80 Mbit", ".5GB", "1_000_000_000", "1GB free"])
def test_unusual_size_is_refused(size: str) -> None:
    assert load_error(None, {"cache_bytes_max": size}).startswith(
        f"--cache-bytes-max: {size!r} is not a size"
    )


def test_false_is_zero(tmp_path: Path) -> None:
    config = load(write(tmp_path, "heartbeat_s = false\ndisk_free_bytes_min = false"), {})
    assert (config.heartbeat_s, config.disk_free_bytes_min, config.notes) == (0, 0, ())


@pytest.mark.parametrize("variable", ["WARREN_TLS_AUTHORITY", "warren_tls_authority"])
def test_unknown_variable_is_refused_in_either_case(monkeypatch: pytest.MonkeyPatch, variable: str) -> None:
    """Settings are read in either case, so a node must not start as if this one had taken effect."""
    monkeypatch.setenv(variable, "ca.pem")
    assert load_error(None, {}).startswith(f"{variable}: there is no such setting")


def test_variable_in_lower_case_names_the_file_of_a_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("warren_cluster_secret_file", str(write(tmp_path, SECRET)))
    assert load(None, {}).cluster_secret == SECRET


def test_empty_variable_is_an_empty_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WARREN_LOOPBACK_USERS", "")
    assert load(None, {}).loopback_users == ()


@pytest.mark.parametrize(
    ("text", "address"),
    [("[::1]:5", Address("::1", 5)), ("5", Address("127.0.0.1", 5)), ("a.b:65535", Address("a.b", 65535))],
)
def test_address_is_read(text: str, address: Address) -> None:
    assert parse_address(text) == address


@pytest.mark.parametrize("text", ["", "a:", ":5", "a:0", "a:65536", "a:-1", "a:b", "a:١"])
def test_address_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not host:port"):
        parse_address(text)


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ({"amqp": "nowhere"}, "--amqp: 'nowhere' is not host:port"),
        ({"shards": "0"}, "--shards: must be greater than or equal to 1, not '0'"),
        ({"name": "a b"}, "--name: 'a b' is not a name of up to 63 letters, digits, '-', '_' and '.'"),
        (
            {"peers": "n2=h:1"},
            "peers: the name of this node, 'n1', is missing: add it, or correct the setting name",
        ),
        ({"peers": "n1=h:1,n1=h:2"}, "--peers: 'n1' is listed twice"),
        (
            {"log_level": "loud"},
            "--log-level: must be 'debug', 'info', 'warning' or 'error', not 'loud'",
        ),
        ({"election_timeout_ms": "100"}, "election_timeout_ms: must be at least 3 times raft_heartbeat_ms"),
        ({"cluster_secret": "hush"}, "--cluster-secret: must have at least 16 characters"),
        (
            {"oauth_resource_server_id": "shop"},
            "oauth_resource_server_id: needs oauth_issuer, oauth_keys_url or oauth_keys_file",
        ),
        (
            {"oauth_keys_url": "https://h/keys"},
            "oauth_resource_server_id: is missing, and the keys for tokens need it",
        ),
        (
            {"oauth_resource_server_id": "shop", "oauth_keys_url": "http://h/keys"},
            "oauth_keys_url: must begin with https://",
        ),
    ],
)
def test_bad_flag_is_named(flags: dict[str, str], expected: str) -> None:
    assert load_error(None, flags) == expected


def test_bad_variable_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WARREN_HEARTBEAT_S", "soon")
    assert load_error(None, {}).startswith("WARREN_HEARTBEAT_S: ")


SERVICE_LINKS = {
    "WARREN_SERVICE_HOST": "10.43.7.1",
    "WARREN_SERVICE_PORT": "5672",
    "WARREN_SERVICE_PORT_AMQP": "5672",
    "WARREN_PORT": "tcp://10.43.7.1:5672",
    "WARREN_PORT_5672_TCP": "tcp://10.43.7.1:5672",
    "WARREN_PORT_5672_TCP_PROTO": "tcp",
    "WARREN_PORT_5672_TCP_PORT": "5672",
    "WARREN_PORT_5672_TCP_ADDR": "10.43.7.1",
    "WARREN_NODES_PORT": "udp://10.43.7.2:53",
    "WARREN_NODES_PORT_53_UDP": "udp://10.43.7.2:53",
}
"""What Kubernetes sets in a pod for the services `warren` and `warren-nodes`."""


def test_variables_of_service_links_are_no_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in SERVICE_LINKS.items():
        monkeypatch.setenv(name, value)
    assert load(None, {}).notes == ()


@pytest.mark.parametrize("name", ["WARREN_PORT", "WARREN_AMQP_PORT"])
def test_port_that_is_no_service_link_is_refused(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setenv(name, "5673")
    assert load_error(None, {}).startswith(f"{name}: there is no such setting")


def test_variables_of_the_compose_file_are_no_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """They are exported in the shell in which somebody also runs `warren serve`."""
    names = re.findall(
        r"\$\{(WARREN_\w+)", "".join(file.read_text() for file in ROOT.glob("deploy/compose/*.yml"))
    )
    assert "WARREN_PORT_AMQP_1" in names
    for name in names:
        monkeypatch.setenv(name, "5700" * 4)
    load(None, {})


@pytest.mark.parametrize("name", ["WARREN_HARTBEAT_S", "WARREN_PORTS", "WARREN_IMAGES"])
def test_unknown_variable_is_named(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setenv(name, "5673")
    assert load_error(None, {}) == f"{name}: there is no such setting (see warren serve --help)"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("shards = 'many'", "{}: shards: "),
        ("shard = 1", "{}: there is no setting 'shard' (see warren serve --help)"),
        ("shards = = 1", "cannot read configuration {}: "),
        ("\udcff", "cannot read configuration {}: "),
    ],
)
def test_bad_file_is_named(tmp_path: Path, text: str, expected: str) -> None:
    file = tmp_path / "warren.toml"
    file.write_bytes(text.encode("utf-8", "surrogateescape"))
    assert load_error(file, {}).startswith(expected.format(file))


def test_several_nodes_need_a_secret_and_one_needs_none() -> None:
    """Whoever forgets it learns how to make one; a node that is alone listens to no other."""
    assert load_error(None, {"peers": "n1=h:1,n2=h:1"}) == (
        "cluster_secret: a cluster of several nodes needs a secret: make one with `openssl rand -hex 32` and give "
        "it to every node, as WARREN_CLUSTER_SECRET or in a file that WARREN_CLUSTER_SECRET_FILE names"
    )
    assert load(None, {"peers": "n1=h:1"}).cluster_secret == ""


@pytest.mark.parametrize("name", SECRETS)
def test_secret_is_read_from_the_file_that_a_setting_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """By a flag, a variable or a line of the file, in this order; an empty variable is none."""
    files = {kind: tmp_path / kind for kind in ("flag", "variable", "line")}
    for kind, file in files.items():
        file.write_text(f"{SECRET} of the {kind}\n")
    stored = write(tmp_path, f'{name}_file = "{files["line"]}"')
    assert getattr(load(stored, {}), name) == f"{SECRET} of the line"
    monkeypatch.setenv(f"WARREN_{name.upper()}", "")
    monkeypatch.setenv(f"WARREN_{name.upper()}_FILE", str(files["variable"]))
    assert getattr(load(stored, {}), name) == f"{SECRET} of the variable"
    assert getattr(load(stored, {f"{name}_file": str(files["flag"])}), name) == f"{SECRET} of the flag"
    assert getattr(load(stored, {name: SECRET}), name) == SECRET


def test_secret_file_that_cannot_be_used_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """One line says which setting named it."""
    monkeypatch.setenv("WARREN_CLUSTER_SECRET_FILE", str(tmp_path / "no"))
    named = f"WARREN_CLUSTER_SECRET_FILE: cannot read {tmp_path / 'no'}: No such file or directory"
    assert load_error(None, {}) == named
    (tmp_path / "no").write_text("\n")
    assert load_error(None, {}) == f"WARREN_CLUSTER_SECRET_FILE: {tmp_path / 'no'} is empty"
    monkeypatch.setenv("WARREN_CLUSTER_SECRET", SECRET)
    assert load_error(None, {}) == (
        "WARREN_CLUSTER_SECRET and WARREN_CLUSTER_SECRET_FILE are both set: remove one of them"
    )


def test_files_from_windows_mean_the_same_as_clean_ones(tmp_path: Path) -> None:
    """The configuration, and the files of both secrets."""
    secret, file = tmp_path / "secret", tmp_path / "warren.toml"
    secret.write_bytes(f"{SECRET}\r\n\r\n".encode("utf-8-sig"))
    file.write_bytes("".join(f'{name}_file = "{secret}"\r\n' for name in SECRETS).encode("utf-8-sig"))
    config = load(file, {})
    assert (config.cluster_secret, config.default_password) == (SECRET, SECRET)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_files_in_utf_16_are_refused_by_name(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "file"
    file.write_text(SECRET, encoding)
    for line in (load_error(file, {}), load_error(None, {"cluster_secret_file": str(file)})):
        assert str(file) in line
        assert line.endswith("save it as UTF-8")


def test_a_space_at_the_end_of_a_secret_is_noted(tmp_path: Path) -> None:
    """`echo word > file` of Windows writes one. It stays, because earlier releases have stored it."""
    (tmp_path / "password").write_bytes(b"word \r\n")
    config = load(None, {"default_password_file": str(tmp_path / "password")})
    assert config.default_password == "word "
    assert config.notes == ("default_password begins or ends with white space, which is part of the value",)


def test_secret_is_in_no_error_text(tmp_path: Path) -> None:
    """It would end up in a log."""
    assert "hush" not in load_error(write(tmp_path, 'cluster_secret = "hush"'), {})
    assert "4711" not in load_error(write(tmp_path, "default_password = 4711"), {})


def test_missing_file_is_named(tmp_path: Path) -> None:
    assert (
        load_error(tmp_path / "no", {})
        == f"cannot read configuration {tmp_path / 'no'}: No such file or directory"
    )


def test_chart_takes_every_setting_that_it_does_not_set_itself() -> None:
    """deploy/helm/warren/values.schema.json lists them under `settings`, so that Helm refuses a typing error."""
    chart = ROOT / "deploy/helm/warren"
    taken = json.loads((chart / "values.schema.json").read_text())["properties"]["settings"]["properties"]
    templates = "".join(file.read_text() for file in chart.glob("templates/_*.tpl"))
    own = re.findall(r'(?:name: |"variable" ")WARREN_(\w+)', templates)
    names = {*taken, *map(str.lower, own)}
    files = {f"{name}_file" for name in SECRETS if name not in map(str.lower, own)}
    assert names == set(Config.model_fields) | files


def test_every_setting_has_a_help_text() -> None:
    assert [name for name, field in Config.model_fields.items() if not field.description] == []
