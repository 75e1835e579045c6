"""What was written for RabbitMQ becomes settings, or is named in the log; Warren's own settings win."""

import pytest

from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.settings import load_settings
from node.storage.data_directory import IDENTITY_FILE, REMOTE_GUEST_MARKER
from tests.runtime.rabbitmq_compat.conftest import Container

TLS = "listeners.ssl.default = 5671\nssl_options.certfile = /c.pem\nssl_options.keyfile = /k.pem\n"
OAUTH = (
    "auth_backends.2 = internal\n"
    "auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = mq\nauth_oauth2.issuer = https://id.test\n"
)
HTTPS = "management.ssl.certfile = /c\nmanagement.ssl.keyfile = /k\n"
CLUSTER = {"WARREN_PEERS": "n1=n1:7672,n2=n2:7672,n3=n3:7672", "WARREN_CLUSTER_SECRET": "s" * 16}


def test_image_listens_everywhere_and_logs_no_notes(container: Container) -> None:
    config = container.load()
    ports = [str(each) for each in (config.amqp, config.http, config.metrics, config.cluster)]
    assert ports == ["0.0.0.0:5672", "0.0.0.0:15672", "0.0.0.0:15692", "0.0.0.0:7672"]
    assert (config.data, config.notes) == (container.root / "data", ())


@pytest.mark.parametrize("in_image", ["1", ""])
def test_default_variables_count_in_the_image_and_outside(container: Container, in_image: str) -> None:
    config = container.load(
        WARREN_IN_IMAGE=in_image,
        RABBITMQ_DEFAULT_USER="shop",
        RABBITMQ_DEFAULT_PASS_FILE=str(container.write("secret", "\ufefftwo cups\r\n")),
        RABBITMQ_DEFAULT_VHOST="orders",
        RABBITMQ_IO_THREAD_POOL_SIZE="64",
        RABBITMQ_NODENAME="",
        RABBITMQ_PORT_5672_TCP_ADDR="10.0.0.1",
    )
    assert (config.default_user, config.default_password, config.default_vhost) == (
        "shop",
        "two cups",
        "orders",
    )
    assert config.notes == ("variables: no effect in Warren: RABBITMQ_IO_THREAD_POOL_SIZE",)


def test_files_of_a_rabbitmq_on_the_same_machine_are_not_read(container: Container) -> None:
    config = container.load("loopback_users = none\nheartbeat = 5", WARREN_IN_IMAGE="")
    assert (config.loopback_users, config.heartbeat_s, config.amqp.host) == (("guest",), 60, "127.0.0.1")


@pytest.mark.parametrize(
    ("conf", "setting", "value"),
    [
        ("default_pass = 'a#b c' # why", "default_password", "a#b c"),
        ("  default_pass=a=b   # why", "default_password", "a=b"),
        ("default_user = $(WHO)-1", "default_user", "mia-1"),
        ("management.load_definitions = /d.json", "definitions", "/d.json"),
        ("definitions.import_backend = local_filesystem\ndefinitions.local.path = /d", "definitions", "/d"),
        ("listeners.tcp.default = 5673", "amqp", "0.0.0.0:5673"),
        ("listeners.tcp.1 = :::5673", "amqp", "[::]:5673"),
        ("management.tcp.port = 8080\nmanagement.tcp.ip = 127.0.0.1", "http", "127.0.0.1:8080"),
        ("management.listener.port = 8080\nmanagement.listener.ssl = false", "http", "0.0.0.0:8080"),
        (HTTPS + "management.ssl.port = 15671", "http", "127.0.0.1:15672"),
        (HTTPS + "management.ssl.port = 15672", "http", "127.0.0.1:15673"),
        (HTTPS + "management.ssl.port = 15671\nmanagement.tcp.port = 15672", "http", "0.0.0.0:15672"),
        ("prometheus.tcp.port = 9419", "metrics", "0.0.0.0:9419"),
        ("prometheus.return_per_object_metrics = true", "metrics_per_object", "True"),
        ("prometheus.return_per_object_metrics = false", "metrics_per_object", "False"),
        ("ranch_connection_max = 50", "connections_max", "50"),
        ("ranch_connection_max = 50\nconnection_max = 40", "connections_max", "40"),
        ("heartbeat = 30", "heartbeat_s", "30"),
        ("channel_max = 0", "channels_max", "65535"),
        ("max_message_size = 134217728", "message_size_bytes_max", str(128 << 20)),
        ("disk_free_limit.absolute = 2GB", "disk_free_bytes_min", "2000000000"),
        ("disk_free_limit.absolute = 2GiB", "disk_free_bytes_min", str(2 << 30)),
        ("log.console = true\nlog.console.level = warning", "log_level", "warning"),
        ("log.console.formatter = json", "log_format", "json"),
        ("loopback_users.guest = false\nloopback_users.ops = true", "loopback_users", "('ops',)"),
        ("loopback_users.guest = true", "loopback_users", "('guest',)"),
        (TLS, "amqps", "0.0.0.0:5671"),
        (
            TLS + "ssl_options.verify = verify_none",
            "tls_ca_file",
            "None",
        ),
        (TLS + "ssl_options.verify = verify_peer", "tls_login_from", "distinguished_name"),
        (
            TLS
            + "ssl_options.cacertfile = /a\nssl_options.verify = verify_peer\nssl_options.fail_if_no_peer_cert = true",
            "tls_client_certificate",
            "required",
        ),
        (OAUTH + "auth_oauth2.scope_prefix = ''", "oauth_scope_prefix", ""),
        (OAUTH + "auth_oauth2.additional_scopes_key = roles scp", "oauth_scope_claims", "('roles', 'scp')"),
        (
            OAUTH + "auth_oauth2.preferred_username_claims.1 = upn",
            "oauth_user_claims",
            "('upn', 'sub', 'client_id')",
        ),
        (
            OAUTH + "auth_oauth2.scope_aliases.1.alias = a.b\nauth_oauth2.scope_aliases.1.scope = x y",
            "oauth_scope_aliases",
            "{'a.b': 'x y'}",
        ),
        (
            OAUTH + "auth_oauth2.discovery_endpoint_params.appid = 7",
            "oauth_discovery_path",
            ".well-known/openid-configuration?appid=7",
        ),
    ],
)
def test_key_becomes_setting(container: Container, conf: str, setting: str, value: str) -> None:
    config = container.load(conf, WHO="mia")
    assert (str(getattr(config, setting)), config.notes) == (value, ())


def test_proxy_protocol_is_expected_from_every_client(container: Container) -> None:
    assert [str(each) for each in container.load("proxy_protocol = true").proxy_protocol_from] == [
        "0.0.0.0/0",
        "::/0",
    ]


def test_plugin_of_events_opens_them_to_users_without_a_tag(container: Container) -> None:
    assert container.load().events_need_tag
    container.write("etc/rabbitmq/enabled_plugins", "[rabbitmq_event_exchange].\n")
    assert not container.load().events_need_tag
    assert container.load(WARREN_EVENTS_NEED_TAG="true").events_need_tag


def test_signing_keys_are_joined(container: Container) -> None:
    lines = [f"auth_oauth2.signing_keys.{name} = {container.write(name, name)}\n" for name in ("one", "two")]
    joined = container.load(OAUTH + "".join(lines)).oauth_keys_file
    assert joined is not None
    assert joined.read_text() == "one\ntwo"


def test_check_writes_only_into_its_scratch_folder(
    container: Container, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = [f"auth_oauth2.signing_keys.{name} = {container.write(name, name)}\n" for name in ("one", "two")]
    container.write("etc/rabbitmq/rabbitmq.conf", OAUTH + "".join(lines))
    container.mount("var/lib/rabbitmq")
    monkeypatch.setenv("WARREN_IN_IMAGE", "1")
    scratch = container.write("scratch/empty", "").parent
    before = set(container.root.rglob("*"))
    config = load_settings(None, {}, container.root, scratch=scratch)
    assert set(container.root.rglob("*")) - before == {config.oauth_keys_file}
    assert config.oauth_keys_file in scratch.iterdir()


def test_later_sources_win_and_warrens_own_win_over_all(container: Container) -> None:
    container.write("etc/rabbitmq/conf.d/20-b.conf", "heartbeat = 3\ndefault_user = file".encode("utf-8-sig"))
    container.write("etc/rabbitmq/conf.d/10-a.conf", "heartbeat = 2\r\nchannel_max = 2\r\n")
    container.write("etc/rabbitmq/conf.d/30-c.conf.off", "heartbeat = 4")
    config = container.load(
        "heartbeat = 1\nchannel_max = 1\nlisteners.tcp.default = 1",
        RABBITMQ_DEFAULT_USER="variable",
        WARREN_AMQP="0.0.0.0:5672",
    )
    assert (config.heartbeat_s, config.channels_max, config.default_user) == (3, 2, "variable")
    assert config.amqp.port == 5672
    assert [note.split(": ", 1)[1] for note in config.notes] == [
        "listeners.tcp.default has no effect: Warren's own setting goes first"
    ]


def test_erlang_files_and_flags_count(container: Container) -> None:
    container.write(
        "etc/rabbitmq/rabbitmq.config",
        '% old\n[{rabbit, [{default_user, <<"shop">>}, {tcp_listeners, [5673]}, {loopback_users, [<<"ops">>]},\n'
        " {hipe_compile, false}]},\n {rabbitmq_management, [{listener, [{port, 8080}]}]}].",
    )
    flags = '+S 2:2 -rabbitmq_management load_definitions "/a b.json"'
    flags += " -rabbit log_levels [{connection,error}] heartbeat 9"
    config = container.load(RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=flags)
    assert (config.default_user, config.amqp.port, config.http.port) == ("shop", 5673, 8080)
    assert (config.loopback_users, str(config.definitions), config.heartbeat_s) == (("ops",), "/a b.json", 9)
    assert [note.rsplit(": ", 1)[1] for note in config.notes] == [
        "rabbit.hipe_compile",
        "+S, rabbit.log_levels.connection",
    ]


@pytest.mark.parametrize("is_global", [False, True])
def test_advanced_config_sets_the_prefetch_and_the_metrics(container: Container, is_global: bool) -> None:
    container.write(
        "etc/rabbitmq/advanced.config",
        f"[{{rabbit, [{{default_consumer_prefetch, {{{str(is_global).lower()}, 250}}}}]}},\n"
        " {rabbitmq_prometheus, [{return_per_object_metrics, true}]}].",
    )
    config = container.load()
    assert (config.default_prefetch, config.default_prefetch_global) == (250, is_global)
    assert (config.metrics_per_object, config.notes) == (True, ())


def test_config_file_may_be_named_without_its_ending(container: Container) -> None:
    container.write("own.conf", "heartbeat = 7")
    assert container.load(RABBITMQ_CONFIG_FILE=str(container.root / "own")).heartbeat_s == 7


def test_each_key_and_plugin_without_effect_is_named_once_and_no_value_is(container: Container) -> None:
    container.write(
        "etc/rabbitmq/enabled_plugins", "[rabbitmq_management,\n rabbitmq_tracing, rabbitmq_tracing].\n"
    )
    container.write("etc/rabbitmq/conf.d/a.conf", "mqtt.default_pass = private")
    keys = [
        "mqtt.default_pass",
        "cluster_name",
        "ssl_options.certfile",
        "auth_oauth2.issuer",
        "default_limits.a.pattern",
    ]
    log = "\n".join(container.load("".join(f"{key} = private\n" for key in keys)).notes)
    assert [log.count(name) for name in (*keys, "rabbitmq_tracing")] == [1] * 6
    assert "private" not in log
    assert "rabbitmq_management" not in log


@pytest.mark.parametrize(
    ("name", "text", "complaint"),
    [
        ("rabbitmq.conf", "# fine\ndefault_pass private", "line 2 is not key = value"),
        ("rabbitmq.conf", "default_pass = $(NOBODY)", "line 1 needs the variable NOBODY"),
        ("rabbitmq.conf", "heartbeat = often", "heartbeat: 'often' is not a duration"),
        ("rabbitmq.conf", "channel_max = many", "channel_max: 'many' is not a number"),
        ("rabbitmq.conf", "loopback_users.guest = no", "loopback_users.guest: must be true or false"),
        ("enabled_plugins", "[rabbitmq_management", "is not an Erlang term: it ends too early"),
        ("advanced.config", "[" * 5000, "is not an Erlang term: it is nested deeper"),
        ("advanced.config", "[rabbit].", "is not a list of applications"),
    ],
    ids=range(8),
)
def test_wrong_file_is_one_line_that_names_it(
    container: Container, name: str, text: str, complaint: str
) -> None:
    file = container.write(f"etc/rabbitmq/{name}", text)
    with pytest.raises(ConfigError) as caught:
        container.load()
    assert str(caught.value).startswith(f"{file}: {complaint}")
    assert "private" not in str(caught.value)


def test_toml_file_moves_no_data_in_the_image(container: Container) -> None:
    """The variables of earlier images went before the file."""
    config = container.load(file=container.write("warren.toml", 'data = "/elsewhere"\nheartbeat_s = 5'))
    assert (config.data, config.heartbeat_s) == (container.root / "data", 5)
    assert "data has no effect in the image" in config.notes[0]


@pytest.mark.parametrize("conf", ["", "loopback_users = none", "loopback_users.guest = false"])
@pytest.mark.parametrize(
    ("files", "variables", "is_open"),
    [
        ([], {}, True),
        ([IDENTITY_FILE, REMOTE_GUEST_MARKER], {}, True),
        ([IDENTITY_FILE], {}, False),
        (["store/data.mdb"], {}, False),
        ([], CLUSTER, False),
        ([], {"WARREN_SEEDS": "n2:7672", "WARREN_CLUSTER_SECRET": "s" * 16}, False),
        ([], {"WARREN_PEERS": "n1=n1:7672"}, False),
        ([], {"WARREN_LOOPBACK_USERS": "guest"}, False),
        ([IDENTITY_FILE], CLUSTER | {"WARREN_LOOPBACK_USERS": ""}, True),
    ],
)
def test_guest_gets_in_remotely_only_at_a_single_node_that_began_so(
    container: Container, conf: str, files: list[str], variables: dict[str, str], is_open: bool
) -> None:
    for name in files:
        container.write(f"data/{name}", "")
    config = container.load(conf, **variables)
    assert ("guest" not in config.loopback_users) == is_open
    assert config.opens_guest_while_alone == (is_open and not variables)
    assert bool(config.notes) == (bool(conf) and (not is_open or bool(variables)))


def test_guest_is_kept_to_private_networks_unless_loopback_users_is_set(container: Container) -> None:
    assert container.load().private_network_users == ("guest",)
    assert container.load("loopback_users.guest = false").private_network_users == ()
    assert container.load(WARREN_LOOPBACK_USERS="").private_network_users == ()


def test_encrypted_password_is_not_taken_for_the_password(container: Container) -> None:
    with pytest.raises(ConfigError, match="default_pass: Warren cannot decrypt it"):
        container.load("default_pass = encrypted:abc")


def test_directory_that_docker_made_for_a_missing_file_is_named_and_stops_nothing(
    container: Container,
) -> None:
    for name in ("rabbitmq.conf", "enabled_plugins"):
        (container.root / "etc/rabbitmq" / name).mkdir(parents=True)
    assert ["is a directory" in note for note in container.load().notes] == [True, True]


@pytest.mark.parametrize(
    ("listener", "host"),
    [("{{127,0,0,1}, 5673}", "127.0.0.1"), ("{{16#fd00,0,0,0,0,0,0,10}, 5673}", "fd00:0:0:0:0:0:0:a")],
)
def test_erlang_writes_addresses_as_tuples(container: Container, listener: str, host: str) -> None:
    rare = "{other, [{numbers, [16#ff, $a, 1.0e-3]}]}"
    container.write(
        "etc/rabbitmq/advanced.config", f"[{{rabbit, [{{tcp_listeners, [{listener}]}}]}}, {rare}]."
    )
    assert container.load().amqp == ((host, 5673),)


def test_plugins_for_links_are_present_and_static_shovels_are_named(container: Container) -> None:
    container.write("etc/rabbitmq/enabled_plugins", "[rabbitmq_shovel,rabbitmq_federation_management].")
    shovel = '[{source, [{uris, ["amqp://u:hush@old"]}, {queue, <<"q">>}]}, {ack_mode, on_confirm}]'
    terms = f"[{{rabbitmq_shovel, [{{shovels, [{{first, {shovel}}}, {{second, {shovel}}}]}}]}}]."
    container.write("etc/rabbitmq/advanced.config", terms)
    (note,) = [each for each in container.load().notes if "shovel" in each.partition(": ")[2]]
    assert "does not run static shovels, so these move nothing: first, second;" in note
    assert "hush" not in note
