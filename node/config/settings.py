"""The settings of one node: where they come from, what they mean, which values are possible.

A setting comes, in falling order, from a flag of `warren serve`, a `WARREN_...` variable, the TOML file,
or its default. The class below is the only list of them: flags, variables and the documented defaults are
all made from it. A secret may stand in a file of its own, which the setting with `_file` behind its name tells.
Units stand last in the names; sizes also take `64MiB`. Nothing on a message's path reads this module:
`node.app` fills the small options of each part from it.

What a release has accepted stays accepted (tests/compatibility). If it has no effect, or not the one that it seems
to have, `Config.notes` says so.
"""

import json
import os
import re
import tomllib
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Annotated, Literal, TypeVar

from pydantic import (
    BeforeValidator,
    Field,
    PrivateAttr,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic_settings import (
    BaseSettings,
    NoDecode,
    PydanticBaseSettingsSource,
    SettingsConfigDict,
    SettingsError,
)

from node.config.addresses import NAME, Address, Member, Network, parse_address, parse_networks, parse_peers
from node.config.sizes import parse_loose_size, parse_size
from node.config.textfile import TextError, decode, read_secret_file

ENV_PREFIX = "WARREN_"
# Kubernetes sets these in every pod beside a service whose name begins with "warren": WARREN_PORT_5672_TCP_ADDR
# and, as a URL, WARREN_PORT.
_SERVICE_LINK = re.compile(
    r"\w+_(SERVICE_HOST=.*|SERVICE_PORT(_\w+)?=.*|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=.*|PORT=\w+://.*)", re.DOTALL
)
# With another value, such as WARREN_PORT=5672, the name of a service link may have been meant as a setting.
_LIKE_SERVICE_LINK = re.compile(r".*_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT|PORT_\d+_TCP(_\w+)?)")
# These are read by deploy/compose/docker-compose.yml and by commands such as `warren queues`, and stand in the same
# shell as `warren serve`.
_FOR_OTHERS = re.compile(r"WARREN_(URL|IMAGE|PORT_(AMQP|HTTP)_\d)")
_Value = TypeVar("_Value")
_Former = dict[tuple[str, str], str]
"""What earlier releases read from the file of a secret, by the name of the setting and its value."""
_FILE = "_file"
SECRETS = ("cluster_secret", "default_password")
"""Settings that no error text repeats. Each can also be read from a file: `cluster_secret_file` names it."""
SECRET_CHARACTERS_MIN = 16
"""Whoever sees one proof of the cluster's secret can try guesses at home, so it must not be a word."""
_FORMER_NOTES = {
    "cluster_secret": "nodes of earlier releases count them, and are still recognised",
    "default_password": "if an earlier release founded the cluster, the stored password has them: "
    "set reset_default_user to store it without",
}
"""What follows if an earlier release has read the file of a secret otherwise; see `textfile.SecretFile`."""
RETIRED = {"rejoin": "a node that has lost its disk gets its data back by itself"}
"""Settings of earlier releases that are accepted with any value and have no effect, each with the reason."""


class ConfigError(Exception):
    """A setting is wrong; the text is the one line that the user sees. Exit code 2."""


def _split(value: object) -> object:
    """Read a list from `a,b` as variables and flags write it; leave a list of the file as it is."""
    if isinstance(value, str):
        return tuple(part.strip() for part in value.split(",") if part.strip())
    return value


def _parse_optional(value: object) -> Address | None:
    return None if value in (None, "") else parse_address(value)


def _parse_table(value: object) -> object:
    """Read a table from a JSON object as variables and flags write it; leave a table of the file as it is."""
    if not isinstance(value, str):
        return value
    try:
        return json.loads(value or "{}")
    except (ValueError, RecursionError):
        raise ValueError('must be a JSON object, such as {"name": "value"}') from None


AddressField = Annotated[Address, NoDecode, BeforeValidator(parse_address)]
OptionalAddressField = Annotated[Address | None, NoDecode, BeforeValidator(_parse_optional)]
FileField = Annotated[Path | None, BeforeValidator(lambda value: value or None)]
PeersField = Annotated[tuple[Member, ...], NoDecode, BeforeValidator(parse_peers)]
NamesField = Annotated[tuple[str, ...], NoDecode, BeforeValidator(_split)]
NetworksField = Annotated[tuple[Network, ...], NoDecode, BeforeValidator(parse_networks)]
TableField = Annotated[dict[str, str], NoDecode, BeforeValidator(_parse_table)]
SizeField = Annotated[int, BeforeValidator(parse_loose_size)]


class Config(BaseSettings):
    """Every setting of a node. The descriptions are the help texts of the flags."""

    model_config = SettingsConfigDict(
        env_prefix=ENV_PREFIX, extra="forbid", frozen=True, validate_default=True
    )

    name: str = Field("n1", description="name of this node; no other node may have it, and it never changes")
    cluster_name: str = Field(
        "warren", description="name of the cluster; it is the same on each node and never changes"
    )
    data: Path = Field(Path("warren-data/n1"), description="data directory of this node")
    amqp: AddressField = Field(Address("127.0.0.1", 5672), description="address for AMQP clients, host:port")
    http: AddressField = Field(
        Address("127.0.0.1", 15672), description="address for status, health and metrics, host:port"
    )
    amqps: OptionalAddressField = Field(
        None, description="address for AMQP clients with TLS, host:port, usually with port 5671"
    )
    https: OptionalAddressField = Field(
        None, description="address for HTTP with TLS, host:port, usually with port 15671"
    )
    metrics: OptionalAddressField = Field(
        None,
        description="address that serves metrics for Prometheus and nothing else, usually with port 15692",
    )
    cluster: AddressField = Field(
        Address("127.0.0.1", 7672), description="address for the other nodes, host:port"
    )
    peers: PeersField = Field(
        (),
        description="all nodes, each with the address at which the others reach it: n1=host:port,n2=host:port,...",
    )
    cluster_secret: str = Field(
        "", description="secret by which the nodes of a cluster know each other; it is the same on each node"
    )
    proxy_protocol_from: NetworksField = Field(
        (),
        description="addresses or networks of proxies whose AMQP connections begin with a PROXY protocol header: "
        "10.0.0.0/24,...",
    )

    tls_certificate_file: FileField = Field(
        None, description="certificate of this node for clients, in PEM; the node sees when the file changes"
    )
    tls_key_file: FileField = Field(
        None, description="private key of tls_certificate_file, without a password"
    )
    tls_authority_file: FileField = Field(
        None, description="authorities of the certificates that AMQP clients may log in with, in PEM"
    )
    tls_client_certificate: Literal["optional", "required"] = Field(
        "optional", description="whether AMQP clients with TLS need a certificate: optional or required"
    )
    tls_login_from: Literal["common_name", "distinguished_name", "subject_alternative_name"] = Field(
        "common_name",
        description="what names the user in the certificate of a client: common_name, distinguished_name or "
        "subject_alternative_name",
    )
    tls_login_san_type: Literal["dns", "email", "uri", "other_name"] = Field(
        "dns",
        description="type of the subject alternative name that names the user: dns, email, uri or other_name",
    )
    tls_login_san_index: int = Field(
        0, ge=0, description="which subject alternative name of that type names the user; 0: the first one"
    )

    cluster_certificate_file: FileField = Field(
        None,
        description="certificate of this node for the other nodes, in PEM; with it, the nodes speak TLS",
    )
    cluster_key_file: FileField = Field(
        None, description="private key of cluster_certificate_file, without a password"
    )
    cluster_authority_file: FileField = Field(
        None, description="authority of the certificates of all nodes, in PEM"
    )

    shards: int = Field(
        16, ge=1, le=1024, description="number of shards; fixed at the first start of the cluster"
    )
    replicas: int = Field(
        3,
        ge=1,
        le=7,
        description="number of nodes that vote in each shard; fixed at the first start of the cluster",
    )

    default_user: str = Field("guest", min_length=1, description="first user of a new cluster")
    default_password: str = Field("guest", description="password of the first user of a new cluster")
    default_vhost: str = Field(
        "/", min_length=1, max_length=255, description="virtual host that a new cluster has besides /"
    )
    reset_default_user: bool = Field(
        False,
        description="give default_user the configured password and all permissions at each start, if it lacks them",
    )
    definitions: Path | None = Field(
        None,
        description="file or folder of definitions in JSON, also of RabbitMQ, which the cluster imports once",
    )
    definitions_replace_guest: bool = Field(
        False,
        description="a new cluster gets no guest if the definitions have users and no default user is set",
    )
    loopback_users: NamesField = Field(("guest",), description="users who may connect only from this machine")
    events_need_tag: bool = Field(
        True,
        description="only users with the tag monitoring or administrator may bind to amq.rabbitmq.event, "
        "which shows what happens in all virtual hosts",
    )

    oauth_resource_server_id: str = Field(
        "",
        description="name of this cluster in tokens (JWT), as their audience; empty: nobody logs in with a token",
    )
    oauth_scope_prefix: str | None = Field(
        None, description="how scopes for this cluster begin; usually oauth_resource_server_id and a dot"
    )
    oauth_keys_file: FileField = Field(
        None, description="public keys that tokens are signed with, in PEM or as a JSON Web Key Set"
    )
    oauth_keys_url: str = Field(
        "", description="address from which the node gets these keys as a JSON Web Key Set, https://..."
    )
    oauth_issuer: str = Field(
        "", description="address of the OpenID provider, https://...; the node discovers oauth_keys_url there"
    )
    oauth_discovery_path: str = Field(
        ".well-known/openid-configuration",
        description="path of the discovery document below oauth_issuer, with a query if the provider needs one",
    )
    oauth_authority_file: FileField = Field(
        None,
        description="authority of the certificate of the OAuth 2 server, in PEM, if the machine does not know it",
    )
    oauth_algorithms: NamesField = Field(
        (),
        description="algorithms that tokens may be signed with, such as RS256; empty: all that fit the key",
    )
    oauth_verify_audience: bool = Field(
        True, description="refuse tokens whose claim aud does not name oauth_resource_server_id"
    )
    oauth_leeway_s: int = Field(
        60,
        ge=0,
        le=3600,
        description="seconds for which a token counts before its claim nbf, as clocks differ; its expiry is exact",
    )
    oauth_user_claims: NamesField = Field(
        ("sub", "client_id"), description="claims that name the user; the first one that a token has counts"
    )
    oauth_scope_claims: NamesField = Field(
        (), description="further claims with scopes, such as roles, scp, permissions or realm_access.roles"
    )
    oauth_scope_aliases: TableField = Field(
        {}, description='roles that stand for scopes, as a table or in JSON: {"reader": "rabbitmq.read:*/*"}'
    )
    oauth_resource_server_type: str = Field(
        "",
        description="type of the entries for this cluster in the claim authorization_details; empty: none count",
    )

    anonymous_user: str = Field(
        "", description="user as whom AMQP clients log in without a name and a password; empty: none may"
    )

    frame_size_bytes_max: SizeField = Field(
        131072, ge=4096, description="largest AMQP frame that the node offers to clients"
    )
    message_size_bytes_max: SizeField = Field(
        16 << 20, ge=1, le=128 << 20, description="largest body of a message"
    )
    channels_max: int = Field(2047, ge=1, le=65535, description="largest number of channels on a connection")
    connections_max: int = Field(65536, ge=1, description="largest number of client connections to this node")
    heartbeat_s: int = Field(
        60,
        ge=0,
        le=65535,
        description="seconds between heartbeats that the node offers to clients; 0: no heartbeats",
    )

    raft_heartbeat_ms: int = Field(
        200, ge=10, le=10000, description="milliseconds between the heartbeats of the nodes"
    )
    election_timeout_ms: int = Field(
        2000,
        ge=50,
        le=100000,
        description="milliseconds without a heartbeat of the leader after which the nodes elect another one",
    )
    session_grace_ms: int = Field(
        5000,
        ge=2000,
        description="milliseconds of silence after which the clients of a node lose their sessions; at least 2000",
    )

    store_size_bytes_max: SizeField = Field(
        256 << 30,
        ge=64 << 20,
        description="largest size of the data on the disk; the node does not reserve this space",
    )
    disk_free_bytes_min: SizeField = Field(
        256 << 20, ge=0, description="free disk space that must remain; publishers wait when there is less"
    )
    cache_bytes_max: SizeField = Field(16 << 20, ge=1 << 20, description="memory for the newest log entries")
    memory_bytes_max: SizeField = Field(
        0,
        ge=0,
        description="memory that this node may count on; 0: all memory of the machine or the container",
    )

    log_level: Literal["debug", "info", "warning", "error"] = Field(
        "info", description="lowest level of the lines in the log"
    )
    log_format: Literal["text", "json"] = Field(
        "text", description="json: each line of the log is a JSON object, for programs that collect logs"
    )

    _notes: tuple[str, ...] = PrivateAttr(())
    _former_cluster_secret: str = PrivateAttr("")

    @field_validator("name", "cluster_name")
    @classmethod
    def _check_name(cls, value: str) -> str:
        if not NAME.fullmatch(value):
            raise ValueError(f"{value!r} is not a name of up to 63 letters, digits, '-', '_' and '.'")
        return value

    @field_validator("*", mode="before")
    @classmethod
    def _refuse_truth_as_number(cls, value: object, info: ValidationInfo) -> object:
        """Python takes `true` for 1: a file with `shards = true` would form a cluster of one shard. `false` is 0."""
        if not isinstance(value, bool) or cls.model_fields[info.field_name or ""].annotation is not int:
            return value
        if value:
            raise ValueError(f"{value!r} is not a number")
        return 0

    @field_validator("cluster_secret")
    @classmethod
    def _check_secret(cls, value: str) -> str:
        if value and len(value) < SECRET_CHARACTERS_MIN:
            raise ValueError(f"must have at least {SECRET_CHARACTERS_MIN} characters")
        return value

    @model_validator(mode="after")
    def _check_together(self) -> "Config":
        if self.peers and self.name not in [peer.name for peer in self.peers]:
            raise ValueError(
                f"peers: the name of this node, {self.name!r}, is missing: add it, or correct the setting name"
            )
        if self.election_timeout_ms < 3 * self.raft_heartbeat_ms:
            raise ValueError("election_timeout_ms: must be at least 3 times raft_heartbeat_ms")
        self._check_tls()
        self._check_oauth()
        if len(self.peers) > 1 and not self.cluster_secret:
            raise ValueError(
                "cluster_secret: a cluster of several nodes needs a secret: make one with `openssl rand -hex 32` "
                f"and give it to every node, as {ENV_PREFIX}CLUSTER_SECRET or in a file that "
                f"{ENV_PREFIX}CLUSTER_SECRET_FILE names"
            )
        return self

    def _check_tls(self) -> None:
        for name in ("tls_certificate_file", "tls_key_file"):
            if (self.amqps or self.https) and getattr(self, name) is None:
                raise ValueError(
                    f"{name}: is missing, and amqps and https need it; `warren certs` makes one for tests"
                )
        if self.tls_client_certificate == "required" and self.tls_authority_file is None:
            raise ValueError("tls_authority_file: is missing, and tls_client_certificate = required needs it")
        own = ("cluster_certificate_file", "cluster_key_file", "cluster_authority_file")
        missing = [name for name in own if getattr(self, name) is None]
        if 0 < len(missing) < len(own):
            raise ValueError(f"{missing[0]}: is missing; TLS between the nodes needs all of {', '.join(own)}")

    def _check_oauth(self) -> None:
        has_keys = bool(self.oauth_keys_file or self.oauth_keys_url or self.oauth_issuer)
        if self.oauth_resource_server_id and not has_keys:
            raise ValueError(
                "oauth_resource_server_id: needs oauth_issuer, oauth_keys_url or oauth_keys_file"
            )
        if has_keys and not self.oauth_resource_server_id:
            raise ValueError("oauth_resource_server_id: is missing, and the keys for tokens need it")
        for name in ("oauth_keys_url", "oauth_issuer"):
            if getattr(self, name) and not getattr(self, name).startswith("https://"):
                raise ValueError(f"{name}: must begin with https://")

    @property
    def notes(self) -> tuple[str, ...]:
        """A line for the log about each setting that is not used as it was written."""
        return self._notes

    def with_notes(self, notes: Collection[str]) -> "Config":
        """The same settings with further lines for the log."""
        config = self.model_copy()
        config._notes = (*self._notes, *notes)
        return config

    @property
    def former_cluster_secret(self) -> str:
        """What earlier releases read from cluster_secret_file, if that is not cluster_secret; else empty."""
        return self._former_cluster_secret

    @property
    def members(self) -> tuple[Member, ...]:
        """All nodes in the order of their ids (1, 2, ...): by name. A node without peers is alone."""
        return self.peers or (Member(self.name, self.cluster),)

    def with_members(self, names: Collection[str]) -> "Config":
        """The same settings for a cluster that has only these of the configured nodes."""
        return self.model_copy(update={"peers": tuple(peer for peer in self.members if peer.name in names)})

    @property
    def node_id(self) -> int:
        """The id of this node, from 1."""
        return [peer.name for peer in self.members].index(self.name) + 1

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],  # noqa: ARG003  # the base class names it
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,  # noqa: ARG003  # the base class names it
        file_secret_settings: PydanticBaseSettingsSource,  # noqa: ARG003  # the base class names it
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Read variables only: `load` merges file and flags itself, so that it can name the one at fault."""
        return env_settings, init_settings


def setting_names() -> list[str]:
    """Every name that a flag, a variable or a line of the file can have."""
    return [*Config.model_fields, *[f"{name}{_FILE}" for name in SECRETS], *RETIRED]


def load(file: Path | None, flags: Mapping[str, str]) -> Config:
    """Build the settings from file, variables and flags.

    Args:
        file: a TOML file, or None.
        flags: name out of `setting_names` to text, only those that were given.

    Raises:
        ConfigError: one line that names the setting and where it was set.
    """
    stored = _read(file) if file else {}
    _refuse_unknown(file, stored)
    former: _Former = {}
    config = _build(file, stored, flags, former)
    notes = [*_notes_on_values(file, stored, flags), *_notes_on_variables()]
    if config.disk_free_bytes_min >= config.store_size_bytes_max:
        # The store could never have so much free space, and publishers would wait for ever.
        config = config.model_copy(update={"disk_free_bytes_min": config.store_size_bytes_max // 2})
        notes.append(
            "disk_free_bytes_min is not less than store_size_bytes_max, so half of the store is kept free instead: "
            f"{config.disk_free_bytes_min >> 20} MiB"
        )
    notes += [
        f"{name}{_FILE}: a byte order mark, blank lines and the zero bytes of UTF-16 are no part of the value; {advice}"
        for name, advice in _FORMER_NOTES.items()
        if (name, getattr(config, name)) in former
    ]
    notes += [
        f"{name} begins or ends with white space, which is part of the value"
        for name in SECRETS
        if (value := getattr(config, name)) != value.strip()
    ]
    config._former_cluster_secret = former.get(("cluster_secret", config.cluster_secret), "")
    config._notes = tuple(notes)
    return config


def _build(
    file: Path | None, stored: Mapping[str, object], flags: Mapping[str, str], former: _Former
) -> Config:
    stored = _with_secrets(_without_retired(stored), lambda name: f"{file}: {name}", former)
    flags = _with_secrets(_without_retired(flags), _flag, former)
    from_files = _secrets_of_variables(former)
    # Flags go before variables, and so does a secret's file: what they set must not be seen in the environment.
    hidden = {
        key: os.environ.pop(key)
        for key in [_variable(name) for name in (*flags, *from_files)]
        if key in os.environ
    }
    try:
        return Config(**{**stored, **from_files, **flags})  # type: ignore[arg-type]  # texts; pydantic converts them
    except ValidationError as error:
        raise ConfigError(_explain(error, file, stored, flags)) from None
    except SettingsError as error:
        raise ConfigError(str(error)) from None
    finally:
        os.environ.update(hidden)


def _variable(name: str) -> str:
    return f"{ENV_PREFIX}{name.upper()}"


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _origin(name: str, file: Path | None, stored: Mapping[str, object], flags: Mapping[str, str]) -> str:
    """A setting as it is written in the place that counts."""
    if name in flags:
        return _flag(name)
    if _variable(name) in os.environ:
        return _variable(name)
    return f"{file}: {name}" if name in stored else name


def _without_retired(given: Mapping[str, _Value]) -> dict[str, _Value]:
    return {name: value for name, value in given.items() if name not in RETIRED}


def _notes_on_values(
    file: Path | None, stored: Mapping[str, object], flags: Mapping[str, str]
) -> Iterator[str]:
    variables = {
        name: os.environ[_variable(name)] for name in setting_names() if _variable(name) in os.environ
    }
    for name, value in {**stored, **variables, **flags}.items():
        origin = _origin(name, file, stored, flags)
        if name in RETIRED:
            yield f"{origin} has no effect any more, and can be removed: {RETIRED[name]}"
        elif "_bytes_" in name and value is not False:
            try:
                parse_size(value)
            except ValueError:
                yield f"{origin}: {value!r} is read as {parse_loose_size(value)} bytes; write sizes such as 64MiB"


def _notes_on_variables() -> Iterator[str]:
    for variable in filter(_LIKE_SERVICE_LINK.fullmatch, _unknown_variables()):
        yield f"{variable} is no setting, and has no effect: a port is part of an address, such as {_variable('amqp')}"


def _with_secrets(
    given: Mapping[str, _Value], spell: Callable[[str], str], former: _Former
) -> dict[str, _Value | str]:
    """Read the secrets whose files are named.

    Args:
        given: settings that come from one place.
        spell: how a setting is written there, for a complaint.
        former: is added to.
    """
    settings: dict[str, _Value | str] = dict(given)
    for name in SECRETS:
        path = settings.pop(f"{name}{_FILE}", "")
        if not path:
            continue
        if settings.get(name):
            raise ConfigError(f"{spell(name)} and {spell(name + _FILE)} are both set: remove one of them")
        try:
            secret = read_secret_file(Path(str(path)))
        except TextError as error:
            raise ConfigError(f"{spell(name + _FILE)}: {error}") from None
        settings[name] = secret.text
        if secret.former is not None:
            former[name, secret.text] = secret.former
    return settings


def _secrets_of_variables(former: _Former) -> dict[str, str]:
    """The secrets that variables name a file for; the other variables are read by pydantic."""
    names = [name for name in SECRETS if os.environ.get(_variable(name + _FILE))]
    given = {each: os.environ.get(_variable(each), "") for name in names for each in (name, name + _FILE)}
    return _with_secrets(given, _variable, former)


def _refuse_unknown(file: Path | None, stored: Mapping[str, object]) -> None:
    for name in stored:
        if name not in setting_names():
            raise ConfigError(f"{file}: there is no setting {name!r} (see warren serve --help)")
    for variable in _unknown_variables():
        if not _LIKE_SERVICE_LINK.fullmatch(variable):
            raise ConfigError(f"{variable}: there is no such setting (see warren serve --help)")


def _unknown_variables() -> list[str]:
    """Those with our prefix that are neither a setting nor meant for another program."""
    known = [_variable(name) for name in (*setting_names(), "config", "in_image")]
    return [
        variable
        for variable, value in sorted(os.environ.items())
        if variable.startswith(ENV_PREFIX)
        and variable not in known
        and not _FOR_OTHERS.fullmatch(variable)
        and not _SERVICE_LINK.fullmatch(f"{variable}={value}")
    ]


def _read(file: Path) -> dict[str, object]:
    try:
        return tomllib.loads(decode(file.read_bytes(), "it"))
    except OSError as error:
        raise ConfigError(f"cannot read configuration {file}: {error.strerror or error}") from None
    except (tomllib.TOMLDecodeError, TextError) as error:
        raise ConfigError(f"cannot read configuration {file}: {error}".replace("\n", " ")) from None


def _explain(
    error: ValidationError, file: Path | None, stored: Mapping[str, object], flags: Mapping[str, str]
) -> str:
    """Turn the first complaint into one line."""
    first = error.errors(include_url=False, include_context=False)[0]
    reason = first["msg"].removeprefix("Value error, ").replace("Input should", "must").replace("\n", " ")
    if not first["loc"]:
        return reason
    name = str(first["loc"][0])
    origin = _origin(name, file, stored, flags)
    # Our own reasons name the value where it helps. pydantic says only what should have been there.
    if name in SECRETS or first["type"] == "value_error":
        return f"{origin}: {reason}"
    return f"{origin}: {reason}, not {first['input']!r}"
