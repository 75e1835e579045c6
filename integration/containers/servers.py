"""Servers with a real systemd, each in a container, on a network that leads nowhere else.

A container is not privileged. It may mount, which the unit's sandbox needs, and systemd sees only the container's own
cgroup. TEST_SERVER_BASE names the image of another distribution, such as debian:trixie-slim.
"""

import contextlib
import io
import os
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import docker
from docker.models.containers import Container

from integration.containers.engine import new_name

DOCKERFILE = f"""\
FROM {os.environ.get("TEST_SERVER_BASE", "debian:bookworm-slim")}
LABEL warren.stage=server
RUN apt-get update && apt-get install -y --no-install-recommends systemd systemd-sysv ca-certificates curl \\
    && rm -rf /var/lib/apt/lists/* /usr/sbin/policy-rc.d /etc/dpkg/dpkg.cfg.d/*
# Flushing each of the package's files would take most of a test's time.
RUN echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/tests
ENV container=docker
"""
# Only the machine's root cgroup lacks the file cgroup.type.
BOOT = """umount --recursive /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup &&
    ls /sys/fs/cgroup/cgroup.type && exec /sbin/init"""
AWAIT_BOOT = (
    "until [ -S /run/systemd/private ]; do sleep 0.1; done; systemctl is-system-running --wait || true"
)
COMMAND_S_MAX = 400
FOLDER = "/root"


@dataclass(frozen=True, slots=True)
class Server:
    name: str
    container: Container

    def attempt(self, script: str) -> tuple[int, str]:
        """Run it as root, with no terminal and no input, until a command fails. Returns exit code and output."""
        command = ["timeout", str(COMMAND_S_MAX), "bash", "-e", "-c", script]
        code, output = self.container.exec_run(command, workdir=FOLDER)
        return code, output.decode().strip()

    def run(self, script: str) -> str:
        code, output = self.attempt(script)
        assert code == 0, f"{self.name}: {script}\n{output}\n{self.attempt('journalctl -n 30 -u warren')[1]}"
        return output

    def write(self, path: str, text: str) -> None:
        self.run(f"printf %s {shlex.quote(text)} > {path}")

    def unit(self, name: str) -> str:
        """A property of Warren's unit."""
        return self.run(f"systemctl show --property={name} --value warren")

    def reboot(self) -> None:
        self.container.restart(timeout=COMMAND_S_MAX)
        self.run(AWAIT_BOOT)


def build_image(client: docker.DockerClient) -> str:
    image, _ = client.images.build(fileobj=io.BytesIO(DOCKERFILE.encode()), network_mode="host", forcerm=True)
    return str(image.id)


@contextlib.contextmanager
def boot(
    client: docker.DockerClient, image: str, count: int, folders: Mapping[Path, str]
) -> Iterator[list[Server]]:
    """The servers n1, n2 and so on. Args: folders: one of this machine -> where the servers can read it."""
    with contextlib.ExitStack() as stack:
        network = client.networks.create(new_name(), internal=True)
        stack.callback(network.remove)
        servers = []
        for name in (f"n{number + 1}" for number in range(count)):
            container = client.containers.create(
                image,
                ["sh", "-c", BOOT],
                name=f"{network.name}-{name}",
                hostname=name,
                network=network.name,
                networking_config={network.name: client.api.create_endpoint_config(aliases=[name])},
                cap_add=["SYS_ADMIN"],
                security_opt=["apparmor=unconfined"],
                cgroupns="private",
                tmpfs={"/run": "", "/run/lock": ""},
                stop_signal="SIGRTMIN+3",
                volumes=[f"{folder}:{place}:ro" for folder, place in folders.items()],
            )
            stack.callback(container.remove, force=True, v=True)
            container.start()
            servers.append(Server(name, container))
        for server in servers:
            server.run(AWAIT_BOOT)
        yield servers
