"""`warren serve --check` finds what a start would refuse, and changes nothing."""

import json
import os
import socket
from pathlib import Path

import pytest

from cluster.membership.placement import first_roster
from cluster.roster import Formation, Profile
from node.cli.main import main
from node.config.settings import load
from node.net.tls.ca import CertificateAuthority
from node.storage.data_directory import STANDBY_COPY, claim
from node.storage.roster_file import NO_SECRET_TEXT, StoredRoster, write_roster

pytestmark = pytest.mark.usefixtures("one_parser")
SECRET = 'cluster_secret = "0123456789abcdef"\n'
WITH_WARNING = 'sso_client_secret = "unused"\n'
TLS = 'amqps = "127.0.0.1:5671"\ntls_certificate_file = "certs/n1.pem"\n'
QUEUE = {"vhost": "shop", "name": "orders", "durable": True}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    ca = CertificateAuthority(Path("certs"))
    for name in ("n1", "n2"):
        ca.make(name, ["127.0.0.1"])
    Path("junk").write_text("neither PEM nor JSON")


def snapshot() -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in Path().rglob("*")}


def check(capsys: pytest.CaptureFixture[str], settings: str) -> tuple[int, str]:
    Path("warren.toml").write_text(settings)
    before = snapshot()
    code = main(["serve", "--config", "warren.toml", "--check"])
    assert snapshot() == before
    return code, capsys.readouterr().err


def with_definitions(definitions: object) -> str:
    Path("definitions.json").write_text(json.dumps(definitions))
    return 'definitions = "definitions.json"\n'


@pytest.mark.parametrize(
    "settings",
    [
        "",
        f'{TLS}tls_key_file = "certs/n1.key"',
        f'{SECRET}peers = "n1=127.0.0.1:7672,n2=127.0.0.1:7673"',
        'amqp = "127.0.0.1:7672"',
        'amqp = "127.0.0.2:15672"',
        'processes = 2\nmemory_bytes_max = "1GiB"',
    ],
)
def test_good_settings_pass_in_silence(settings: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert check(capsys, settings) == (0, "")


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ("shard = 1", "there is no setting 'shard'"),
        ('cluster_secret_file = "absent"', "cannot read absent"),
        (f'{TLS}tls_key_file = "certs/n2.key"', "n2.key"),
        (f'{TLS}tls_key_file = "junk"', "junk"),
        ('oauth_resource_server_id = "a"\noauth_keys_file = "junk"', "junk"),
        ('standby_of = "https://a:b@127.0.0.1:1"\nstandby_ca_file = "junk"', "standby_ca_file"),
        ('definitions = "junk"', "definitions: junk"),
        (f'{SECRET}peers = "n2=127.0.0.1:1,n3=127.0.0.1:2"', "the name of this node"),
        (f'{SECRET}peers = "n1=127.0.0.1:1,n2=127.0.0.1:1"', "n1 and n2 have the same address"),
        ('mqtt = "0.0.0.0:5672"', "amqp and mqtt have the same port"),
        (f'{SECRET}amqp = "127.0.0.1:7672"', "amqp and cluster have the same port"),
        ('processes = 4\nmemory_bytes_max = "256MiB"', "processes: each needs"),
        ("memory_bytes_max = 2048", "memory_bytes_max: is 2,048 bytes"),
        ('[cluster]\nname = "a"', "[cluster] begins a table"),
        ('[server]\nname = "a"', "[server] begins a table"),
        ("[sso_token_params]\nshards = 3", "the table [sso_token_params] has shards"),
        ('data = "junk"', "data directory junk"),
    ],
)
def test_bad_settings_get_one_line_and_two(
    settings: str, error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, said = check(capsys, f"{WITH_WARNING}{settings}")
    assert (code, said.count("\n")) == (2, 1)
    assert error in said


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ('memory_bytes_max = "100MiB"', "a node needs 128 MiB"),
        ('memory_bytes_max = "128MiB"', "close to its memory alarm"),
        ("message_size_bytes_max = 2048", "message_size_bytes_max is only 2048 bytes"),
        ('memory_bytes_max = "1GiB"\ncache_bytes_max = "2GiB"', "leaves nothing of memory_bytes_max"),
        ('store_size_bytes_max = "2PiB"\ndisk_free_bytes_min = "1PiB"', "publishers would be blocked"),
        ('[oauth_scope_aliases]\nops = "tag:monitoring"\ndata = "/srv"', "[oauth_scope_aliases] has data,"),
        (f'{SECRET}seeds = "127.0.0.1:2"\npeers = "a=127.0.0.1:1,b=127.0.0.1:1"', "have the same address"),
    ],
)
def test_likely_mistake_with_which_a_node_runs_is_a_warning(
    settings: str, warning: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, said = check(capsys, settings)
    assert (code, said.count("\n")) == (0, 1)
    assert warning in said


def test_start_refuses_the_same_memory_limit(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["serve", "--memory-bytes-max=2048", "--definitions=junk"]) == 2
    assert "memory_bytes_max: is 2,048 bytes" in capsys.readouterr().err


def test_it_needs_no_folder_for_temporary_files(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", "absent")
    assert check(capsys, "") == (0, "")


def test_it_works_beside_a_node_that_holds_port_and_data(capsys: pytest.CaptureFixture[str]) -> None:
    directory = claim(load(None, {}))
    try:
        directory.write_identity("c1", Formation(("n1",), 1, 1))
        with socket.create_server(("127.0.0.1", 0)) as taken:
            assert check(capsys, f'amqp = "127.0.0.1:{taken.getsockname()[1]}"') == (0, "")
        code, said = check(capsys, 'name = "n2"\ndata = "warren-data/n1"')
    finally:
        directory.close()
    assert code == 2
    assert "belongs to node 'n1'" in said


def test_member_of_a_cluster_needs_its_secret(capsys: pytest.CaptureFixture[str]) -> None:
    Path("data").mkdir()
    profiles = [Profile("n1"), Profile("n2")]
    write_roster(Path("data"), StoredRoster("c1", 1, first_roster(profiles, shards=1, replicas=1)))
    assert check(capsys, f'{SECRET}data = "data"') == (0, "")
    assert check(capsys, 'data = "data"') == (2, f"warren: {NO_SECRET_TEXT}\n")


def test_copy_of_a_standby_needs_its_primary(capsys: pytest.CaptureFixture[str]) -> None:
    Path("data", STANDBY_COPY).mkdir(parents=True)
    assert check(capsys, 'data = "data"\nstandby_of = "https://a:b@127.0.0.1:1"') == (0, "")
    code, said = check(capsys, 'data = "data"')
    assert code == 2
    assert "set standby_of again" in said


@pytest.mark.parametrize(
    ("chain", "rule", "is_enough"),
    [
        ("internal,ldap", "", False),
        ("internal+ldap", "", False),
        ("ldap+internal,ldap", "", False),
        ("ldap", 'ldap_topic_query = "{constant, false}"', False),
        ("ldap", 'ldap_tag_queries = "[{management, {constant, true}}]"', False),
        ("ldap", 'ldap_vhost_query = ""', False),
        ("ldap", 'ldap_vhost_query = "{constant, true}"', True),
        ("ldap", 'ldap_resource_query = "{constant, false}"', True),
        ("ldap+internal", "", True),
    ],
)
def test_users_of_a_directory_need_a_rule_for_their_permissions(
    capsys: pytest.CaptureFixture[str], chain: str, rule: str, is_enough: bool
) -> None:
    code, said = check(capsys, f'auth_backends = "{chain}"\nldap_servers = "ldap://127.0.0.1:1"\n{rule}')
    assert code == (0 if is_enough else 2)
    assert ('ldap_vhost_query = "{constant, true}"' in said) is not is_enough


def test_unusable_ca_of_the_provider_is_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    tokens = 'oauth_resource_server_id = "a"\noauth_issuer = "https://127.0.0.1:1"\n'
    code, said = check(capsys, f'{tokens}oauth_ca_file = "junk"')
    assert code == 0
    assert "oauth_ca_file: junk" in said


def test_folder_that_this_user_cannot_write_to_is_a_warning(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    access = os.access  # root may write everywhere
    monkeypatch.setattr(os, "access", lambda path, mode: not mode & os.W_OK and access(path, mode))
    code, said = check(capsys, 'data = "certs/new/n1"')
    assert code == 0
    assert f"may write to {Path('certs').absolute()}" in said


@pytest.mark.parametrize(
    ("definitions", "error"),
    [
        ({"queues": 5}, "queues must be a list"),
        ({"users": 5}, "users must be a list"),
        ({"queues": [{"vhost": "/", "name": 5}]}, "name must be a string"),
        ({"queues": [QUEUE]}, "there is no vhost 'shop'"),
    ],
)
def test_definitions_that_would_not_be_imported_are_a_warning(
    definitions: object, error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, said = check(capsys, with_definitions(definitions))
    assert code == 0
    assert "a node starts without definitions.json" in said
    assert error in said


def test_definitions_may_rely_on_the_settings(capsys: pytest.CaptureFixture[str]) -> None:
    shovel = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
    definitions = {
        "queues": [QUEUE],
        "permissions": [{"vhost": "shop", "user": "anna", "configure": "", "read": "", "write": ""}],
        "parameters": [{"vhost": "/", "component": "shovel", "name": "mover", "value": shovel}],
    }
    settings = 'default_vhost = "shop"\ndefault_user = "anna"\ndefault_password = "cups"\n'
    assert check(capsys, settings + with_definitions(definitions)) == (0, "")


def test_what_a_start_survives_is_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    definitions = {"queues": [QUEUE], "exchanges": [{"vhost": "/", "name": "odd", "type": "x-odd"}]}
    code, said = check(
        capsys, f'{SECRET}seeds = "127.0.0.1:1"\n{WITH_WARNING}{with_definitions(definitions)}'
    )
    setting, vhost, exchange = said.splitlines()
    assert code == 0
    assert "single sign-on is off" in setting
    assert "only if the cluster has the vhost 'shop'" in vhost
    assert "left out" in exchange
