"""Each way of installing Warren, with its defaults. Its ports are those on which it is found to listen."""

import json
import re
import shlex
import sys
import time
import tomllib
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from integration.containers.engine import ROOT, compose_command
from integration.harness import READY_S_MAX
from integration.kubernetes import images
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.network import IPV4, on
from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.sandbox import Sandbox
from integration.stranger.network import MACHINE, MACHINE_IPV6, add_host, connect_stranger, listening_ports

WARREN = (sys.executable, "-P", "-m", "node")
HTTP_PORT = 15672
GUEST = "guest:guest"
POLL_S = 0.2

Place = tuple[str, int]


class Installation(NamedTuple):
    """Its owner logs in at `host`, from the machine. `places` are all that a stranger could try."""

    sandbox: Sandbox
    host: str
    login: str
    places: list[Place]

    def ask(self, method: str, path: str, body: Any = None) -> str:
        """As the owner."""
        content = () if body is None else ("--json", json.dumps(body))
        curl = ("curl", "--silent", "--show-error", "--fail-with-body", "--user", self.login, *content)
        return self.sandbox.run(*curl, "--request", method, f"http://{self.host}:{HTTP_PORT}/{path}")


def command(sandbox: Sandbox, *arguments: str) -> Installation:
    """`warren serve` or `warren dev`, on the machine itself."""
    sandbox.start("warren", *WARREN, *arguments)
    _wait_ready(sandbox, ["127.0.0.1"])
    if "dev" in arguments:
        wait_until(sandbox, lambda: "Ctrl-C" in sandbox.logs("warren"))  # its other nodes are ready too
    return Installation(sandbox, "127.0.0.1", GUEST, _of_machine(sandbox, MACHINE, MACHINE_IPV6))


def systemd(sandbox: Sandbox, warren: Sequence[str] = WARREN) -> Installation:
    """The unit's command and settings on three servers. Only the name and the paths differ. No systemd runs.

    All three have the same ports, so the stranger tries only the first.
    """
    unit = (ROOT / "deploy/systemd/warren.service").read_text()
    assert "Environment" not in unit, "pass the unit's variables to the nodes"
    text = (ROOT / "deploy/systemd/warren.toml").read_text()
    settings = tomllib.loads(text)
    servers = dict(re.findall(r"(\w+)=([\d.]+):", settings["peers"]))
    password = "the-password-of-the-owner"
    for name, address in servers.items():
        home = sandbox.directory / name
        home.mkdir()
        (home / "cluster-secret").write_text("the secret of the cluster, which is long enough")
        (home / "password").write_text(password)
        own = text.replace('name = "n1"', f'name = "{name}"').replace("/var/lib/warren", f"{home}/data")
        (home / "warren.toml").write_text(own.replace("/etc/warren", str(home)))
        (start,) = re.findall(r"(?m)^ExecStart=(.*)", unit.replace("/etc/warren", str(home)))
        add_host(sandbox, name, address, gateway="10.0.0.254")
        sandbox.start(name, *on(name), *warren, *shlex.split(start)[1:])
    _wait_ready(sandbox, list(servers.values()))
    places = [(servers["n1"], port) for port in listening_ports(sandbox, *on("n1"))]
    return Installation(sandbox, servers["n1"], f"{settings['default_user']}:{password}", places)


def container(sandbox: Sandbox, image: str, machine: str = MACHINE) -> Installation:
    """One container, which publishes each port that the image exposes."""
    _start_engine(sandbox, image)
    (described,) = json.loads(sandbox.run("docker", "image", "inspect", image))
    published = [f"--publish={port.partition('/')[0]}:{port}" for port in described["Config"]["ExposedPorts"]]
    sandbox.run("docker", "run", "--detach", *published, image)
    return _of_containers(sandbox, machine)


def compose(sandbox: Sandbox, image: str) -> Installation:
    _start_engine(sandbox, image)
    file = ROOT / "deploy/compose/docker-compose.yml"
    sandbox.run("env", f"WARREN_IMAGE={image}", *compose_command(), f"--file={file}", "up", "--detach")
    return _of_containers(sandbox, MACHINE, MACHINE_IPV6)


def chart(kubernetes: Kubernetes) -> Installation:
    sandbox, release = kubernetes.sandbox, Release(kubernetes, "defaults")
    connect_stranger(sandbox)
    release.deploy()
    release.wait_healthy()
    sandbox.run("ip", "route", "add", IPV4.services, "via", IPV4.machine.format(1))
    service = release.get("services", FULL_NAME)["spec"]
    places = [(service["clusterIP"], each["port"]) for each in service["ports"]]
    inside = ("kubectl", "exec", f"--namespace={release.namespace}", PODS[0], "--")
    places += [
        (release.pods()[PODS[0]]["status"]["podIP"], port) for port in listening_ports(sandbox, *inside)
    ]
    return Installation(sandbox, places[-1][0], release.login, places)


def wait_until(sandbox: Sandbox, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 2 * READY_S_MAX
    while not condition():
        sandbox.check_daemons()
        assert time.monotonic() < deadline, sandbox.logs()
        time.sleep(POLL_S)


def _wait_ready(sandbox: Sandbox, hosts: list[str]) -> None:
    urls = [f"http://{host}:{HTTP_PORT}/health/ready" for host in hosts]
    wait_until(sandbox, lambda: sandbox.attempt("curl", "--fail", "--fail-early", *urls).returncode == 0)


def _start_engine(sandbox: Sandbox, image: str) -> None:
    """An engine of the sandbox's own, so that it publishes ports there and nowhere else."""
    images.save(image, sandbox.directory / "image.tar")
    sandbox.run("bash", "-ec", "mkdir docker; mount -t tmpfs tmpfs docker")
    cgroup = f"--cgroup-parent=/{sandbox.directory.name}-docker"
    data = f"--data-root={sandbox.directory}/docker"
    sandbox.start("dockerd", "dockerd", data, "--exec-opt=native.cgroupdriver=cgroupfs", cgroup)
    wait_until(sandbox, lambda: sandbox.attempt("docker", "info").returncode == 0)
    sandbox.run("docker", "load", "--input=image.tar")


def _of_containers(sandbox: Sandbox, *machine: str) -> Installation:
    """The ports that the machine publishes, and all ports of the first container. The others are like it."""
    address_format = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    running = sandbox.run("docker", "ps", "--quiet").split()
    addresses = sandbox.run("docker", "inspect", address_format, *running).split()
    _wait_ready(sandbox, addresses)
    places = _of_machine(sandbox, *machine)
    places += [(addresses[0], port) for port in listening_ports(sandbox, "docker", "exec", running[0])]
    return Installation(sandbox, addresses[0], GUEST, places)


def _of_machine(sandbox: Sandbox, *addresses: str) -> list[Place]:
    return [(address, port) for address in addresses for port in listening_ports(sandbox)]
