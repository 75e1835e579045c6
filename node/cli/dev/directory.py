"""The data directory of `warren dev`: which nodes it has, and their names, ports and settings.

Node nK lives in the folder nK, and its ports follow from K. The folder of a drained node stays.
"""

import contextlib
import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from cluster.roster import Roster, Tombstone
from node.cli.certs import link_ca
from node.cli.dev.optional_ports import OPTIONAL_PORTS, OPTIONAL_SETTINGS
from node.config.settings import Config, read_settings_file
from node.config.textfile import read_text
from node.fatal_errors import ConfigError
from node.net.tls.ca import CertificateAuthority
from node.storage import fsync
from node.storage.data_directory import write_file
from node.storage.roster_file import read_roster
from node.system.memory import usable_bytes

HOST = "127.0.0.1"
METRICS_PORT_OFFSET = 20
"""The port for metrics is so far above that for HTTP, as in RabbitMQ: 15692 and 15672."""
SECRET_BYTES = 32
CONFIG_FILE = "warren.toml"
CERTS_DIRECTORY = "certs"
NODE_NAME_PATTERN = re.compile(r"n[1-9][0-9]*")
_STORED_CA_KEY = re.compile(r"(?m)^(tls|cluster)_authority_file(?= = )")
"""The files of releases up to 1.2 have these keys for `tls_ca_file` and `cluster_ca_file`."""


@dataclass(slots=True, frozen=True)
class Ports:
    """The ports of n1, and whether the nodes have ports with TLS too. `optional` has the open ones, by setting."""

    amqp: int
    http: int
    cluster: int
    has_tls: bool
    optional: Mapping[str, int]

    @classmethod
    def of(cls, config: Config) -> Self:
        """Read them back from the settings of any node."""
        offset = node_number_of(config.name) - 1
        http = config.http.port - _http_offset(offset)
        optional = {
            each.setting: address.port - offset
            for each in OPTIONAL_PORTS
            if (address := getattr(config, each.setting))
        }
        has_tls = config.amqps is not None
        return cls(config.amqp.port - offset, http, config.cluster.port - offset, has_tls, optional)

    def listeners(self, name: str) -> dict[str, str]:
        """The ports with TLS go down from those without: 5671, 5670 ..., as 5672 is taken."""
        offset = node_number_of(name) - 1
        plain = {
            "amqp": f"localhost:{self.amqp + offset}",  # ::1 too: some clients try it first
            "http": f"{HOST}:{self.http + _http_offset(offset)}",
            "metrics": f"{HOST}:{self.http + _http_offset(offset) + METRICS_PORT_OFFSET}",
            "cluster": f"{HOST}:{self.cluster + offset}",
        }
        tls = {"amqps": f"localhost:{self.amqp - 1 - offset}", "https": f"localhost:{self.http - 1 - offset}"}
        for setting, port in self.optional.items():
            plain[setting] = f"localhost:{port + offset}"
            tls[f"{setting}s"] = f"localhost:{port - 1 - offset}"
        return plain | tls if self.has_tls else plain

    def check_distinct(self, names: Sequence[str]) -> None:
        """Raises ConfigError if an optional port runs into another one."""
        owners: dict[str, str] = {}
        for name in names:
            for setting, address in self.listeners(name).items():
                port, owner = address.rpartition(":")[2], f"{setting} of {name}"
                first = owners.setdefault(port, owner)
                if first != owner and (setting in OPTIONAL_SETTINGS or first.split()[0] in OPTIONAL_SETTINGS):
                    raise ConfigError(
                        f"port {port} would be both {first} and {owner}: choose ports that are further apart"
                    )


def _http_offset(offset: int) -> int:
    """n21 skips the ports for metrics of n1 to n20."""
    return offset + offset // METRICS_PORT_OFFSET * METRICS_PORT_OFFSET


def node_number_of(name: str) -> int:
    return int(name[1:])


def is_dev_file(name: str) -> bool:
    """Whether `warren dev` may have made this entry of its directory."""
    return name.startswith("warren.") or name == CERTS_DIRECTORY or bool(NODE_NAME_PATTERN.fullmatch(name))


def _sorted_node_names(names: Sequence[str]) -> list[str]:
    """Those that `warren dev` can have given. A node that was started by hand may have any name."""
    return sorted(filter(NODE_NAME_PATTERN.fullmatch, set(names)), key=node_number_of)


class DevDirectory:
    def __init__(self, path: Path) -> None:
        self.path = path.absolute()

    def config_file(self, name: str) -> Path:
        return self.path / name / CONFIG_FILE

    def updated_config_file(self, name: str) -> Path:
        """For a file that is used without `write_config`: an earlier release may have written it."""
        file = self.config_file(name)
        # If this fails, loading the file reports what is wrong with it.
        with contextlib.suppress(OSError, ValueError):
            text, count = _STORED_CA_KEY.subn(r"\1_ca_file", read_text(file))
            if count:
                write_file(file, text, mode=0o600)
        return file

    def names(self) -> list[str]:
        """The nodes that have a file, be they members or not."""
        return _sorted_node_names([file.parent.name for file in self.path.glob(f"*/{CONFIG_FILE}")])

    def roster(self) -> Roster | None:
        """The newest one that a node has stored. None if the cluster is new, or has only run an earlier release."""
        stored = [each.roster for name in self.names() if (each := read_roster(self.path / name)) is not None]
        return max(stored, key=lambda roster: roster.revision, default=None)

    def members(self) -> list[str]:
        roster = self.roster()
        return self.names() if roster is None else _sorted_node_names(roster.node_names)

    def founders(self) -> list[str]:
        roster = self.roster()
        return self.names() if roster is None else list(roster.formation.founders)

    def processes(self) -> int:
        """Of each node, as its file was written last."""
        return int(self._last_written_config().get("processes", 1))

    def standby_of(self) -> str:
        """As the files were written last; empty if they do not have it."""
        return str(self._last_written_config().get("standby_of", ""))

    def _last_written_config(self) -> dict[str, Any]:
        for name in self.names():
            with contextlib.suppress(ConfigError):
                return read_settings_file(self.config_file(name))
        return {}

    def departure(self, name: str) -> Tombstone | None:
        """How a node that is no member any more has left."""
        roster = self.roster()
        if roster is None or roster.named(name) is not None:
            return None
        return next((each for each in reversed(roster.tombstones) if each.name == name), None)

    def claim_name(self) -> str:
        """Make the folder of a node whose name the cluster has never had. Concurrent calls get different names."""
        roster = self.roster()
        removed = [] if roster is None else [tombstone.name for tombstone in roster.tombstones]
        number = node_number_of(_sorted_node_names([*self.names(), *self.members(), *removed])[-1])
        while True:
            number += 1
            try:
                (self.path / f"n{number}").mkdir()
            except FileExistsError:
                continue
            fsync.sync_directory(self.path)
            return f"n{number}"

    @property
    def secret_file(self) -> Path:
        return self.path / "warren.secret"

    def make_secret(self) -> None:
        """Make the secret of the cluster at its first start. Only the user of the cluster can read it."""
        if not self.secret_file.exists():
            write_file(self.secret_file, f"{secrets.token_hex(SECRET_BYTES)}\n", mode=0o600)

    def write_config(
        self,
        name: str,
        ports: Ports,
        *,
        founders: list[str],
        members: list[str],
        processes: int = 1,
        standby_of: str = "",
    ) -> None:
        """Write the settings of a node; the ports may change from run to run, names and data may not."""
        home = self.path / name
        fsync.make_directory(home)
        values = {"name": name, "data": str(home), **ports.listeners(name)}
        if name in founders:
            values["peers"] = ",".join(f"{each}={ports.listeners(each)['cluster']}" for each in founders)
        # The founders find each other by `peers` until the members change. Without seeds, a node that has yet to join
        # would found a cluster of its own.
        needs_seeds = members != founders or name not in founders
        if needs_seeds and (others := [each for each in members if each != name]):
            values["seeds"] = ",".join(ports.listeners(each)["cluster"] for each in others)
        values["cluster_secret_file"] = str(self.secret_file)
        values["bootstrap_wait_ms"] = "0"  # a node that has other members has them as seeds
        values["memory_bytes_max"] = str(usable_bytes() // len(members))
        if processes > 1:
            values["processes"] = str(processes)
        if "stream" in ports.optional:
            values["stream_advertised_host"] = "localhost"  # not ::1, which some clients cannot dial
        if standby_of:
            values["standby_of"] = standby_of
            values["standby_name"] = f"dev-{ports.http}"
        if ports.has_tls:
            values |= self._make_tls_settings(name)
        lines = [f"{key} = {_toml_string(value)}\n" for key, value in values.items()]
        text = "".join(["# Written by `warren dev` at each start.\n", *lines])
        write_file(self.config_file(name), text, mode=0o600)  # that of a standby has a password

    def _make_tls_settings(self, name: str) -> dict[str, str]:
        ca = CertificateAuthority(self.path / CERTS_DIRECTORY)
        certificate, key = ca.make(name, ("localhost", HOST, "::1"))
        files = {
            "certificate_file": str(certificate),
            "key_file": str(key),
            "ca_file": str(link_ca(ca.file)),
        }
        return {f"{use}_{key}": value for use in ("tls", "cluster") for key, value in files.items()}


def _toml_string(value: str) -> str:
    return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'
