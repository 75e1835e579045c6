"""A primary and its standby, far apart: they reach each other only over TLS, through proxies that delay."""

import contextlib
import json
from collections.abc import Iterator, Mapping
from pathlib import Path

from integration.harness import HOST, PROGRAM, Cluster, Node
from integration.links.proxy import Proxy
from integration.mqtt.cluster import port
from node.net.tls.ca import CertificateAuthority

ROUND_TRIP_S = 0.08
HTTPS_ABOVE = 3000
USER, PASSWORD = "follower", "the-password-of-a-test"


class Site(Cluster):
    """Three nodes with ports for HTTPS and MQTT. They are not started by themselves."""

    def __init__(self, directory: Path, name: str, ca: CertificateAuthority) -> None:
        self.name, self._ca = name, ca
        super().__init__(directory / name, name=name, is_relayed=False)

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        certificate, key = self._ca.make(f"{self.name}-{node.name}", (HOST,))
        files = {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
        ports = {"https": f"{HOST}:{node.http + HTTPS_ABOVE}", "mqtt": f"{HOST}:{port(node)}"}
        super()._write(node, {**files, **ports, **settings})

    def proxy(self) -> Proxy:
        return Proxy([node.http + HTTPS_ABOVE for node in self.nodes], delay_s=ROUND_TRIP_S / 2)

    def name_other_site(self, proxy: Proxy) -> None:
        """It counts from the next start."""
        settings = {
            "standby_of": ",".join(f"https://{USER}@{HOST}:{each}" for each in proxy.ports),
            "standby_password": PASSWORD,
            "standby_ca_file": str(self._ca.file),
            "standby_name": self.name,
        }
        for node in self.nodes:
            with node.file.open("a") as file:
                file.writelines(f"{name} = {json.dumps(value)}\n" for name, value in settings.items())

    def start(self) -> None:
        for node in self.nodes:
            node.start()

    def standby(self, *arguments: str) -> str:
        """Run `warren standby` at a node that does not hold the copy, and return what it prints."""
        done = self.nodes[-1].command("standby", *arguments)
        logs = "\n".join(f"{self.name}/{node.name}: {node.log()[-1500:]}" for node in self.nodes)
        assert done.returncode == 0, f"{done.stdout}{done.stderr}{logs}"
        return done.stdout


@contextlib.contextmanager
def two_sites(
    directory: Path, *, with_way_back: bool, program: tuple[str, ...] = PROGRAM
) -> Iterator[tuple[Site, Site]]:
    """The first one serves, and the second one has a copy of it."""
    ca = CertificateAuthority(directory / "certs")
    with contextlib.ExitStack() as stack:
        east, west = [
            stack.enter_context(contextlib.closing(Site(directory, name, ca))) for name in ("east", "west")
        ]
        for node in east.nodes + west.nodes:
            node.program = program
        east.start()
        east.wait_ready()
        east.nodes[0].api("PUT", f"users/{USER}", {"password": PASSWORD, "tags": "standby"})
        west.name_other_site(stack.enter_context(east.proxy()))
        west.start()
        if with_way_back:
            # Not earlier: a cluster without data would have become a standby itself.
            east.name_other_site(stack.enter_context(west.proxy()))
            for node in east.nodes:
                node.stop()
                east.restart(node)
        west.standby("status", "--wait")
        yield east, west
