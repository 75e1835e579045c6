"""The steps of docs/operations/install.md, taken from the page, on servers with systemd and without a network."""

import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import docker
import pytest

from integration.containers import servers as machines
from integration.containers.engine import ROOT
from integration.containers.servers import Server
from node import __version__
from tests.compatibility import releases
from tests.docs.manual import find_block

pytestmark = pytest.mark.timeout(1800)

INSTALL = find_block("docs/operations/install.md", "apt-get install -y ./warren")
MAKE_SECRETS = find_block("docs/operations/install.md", "openssl rand")
PLACE_SECRETS = find_block("docs/operations/install.md", "rm cluster-secret")
SETTINGS = find_block("docs/operations/install.md", "peers =")
START = find_block("docs/operations/install.md", "--check &&\n  systemctl enable")
STATUS = find_block("docs/operations/install.md", "warren status")
UPGRADE = find_block("docs/operations/install.md", "--allow-downgrades")
REMOVE = find_block("docs/operations/install.md", "apt-get remove")
ERASE = find_block("docs/operations/install.md", "userdel")
TO_PACKAGE = find_block("docs/operations/install.md", "mv /etc/systemd/system/warren.service")
BACK_TO_WHEEL = find_block("docs/operations/install.md", "mv /opt/warren/warren.service")
INSTALL_WHEEL = find_block("docs/operations/install.md", "pip install -c")
AWAIT = UPGRADE.splitlines()[0]
LOG_IN = STATUS.splitlines()[1]
CONFIG = "/etc/warren/warren.toml"
NEXT = "99.0"
PYTHON = Path(sys.executable).resolve().parents[1]

type Boot = Callable[..., list[Server]]


@pytest.fixture(scope="module")
def dist(image: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The package of this tree, with its checksum."""
    to = tmp_path_factory.mktemp("dist")
    subprocess.run([sys.executable, ROOT / "deploy/debian_package.py", image, to], check=True)
    subprocess.run([sys.executable, ROOT / "deploy/release.py", "checksums", "--to", to], check=True)
    return to


@pytest.fixture(scope="module")
def hollow(dist: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[Path, str]:
    """The folders for servers whose tests are about the package's scripts. To unpack the program takes many seconds.

    So that is mounted, and the packages lack it. The one in /srv/next is a later version, with another example of the
    settings and another unit.
    """
    folder = tmp_path_factory.mktemp("hollow")
    (package,) = dist.glob("*.deb")
    script = f"""dpkg-deb --raw-extract {package} tree
        mv tree/usr/lib/warren program
        mkdir dist next
        dpkg-deb --root-owner-group --build tree dist/{package.name}
        (cd dist; sha256sum {package.name} > SHA256SUMS)
        sed -i 's/^Version: .*/Version: {NEXT}/' tree/DEBIAN/control
        sed -i 's/^Description=.*/Description={NEXT}/' tree/usr/lib/systemd/system/warren.service
        echo '# new' >> tree/usr/share/warren/warren.toml
        dpkg-deb --root-owner-group --build tree next/{package.name}"""
    subprocess.run(["sh", "-e", "-c", script], cwd=folder, check=True)
    return {folder / "program": "/usr/lib/warren", folder / "dist": "/srv/dist", folder / "next": "/srv/next"}


@pytest.fixture
def boot(engine: docker.DockerClient) -> Iterator[Boot]:
    """Starts servers that have the files of /srv/dist in root's folder."""
    with contextlib.ExitStack() as stack:

        def start(count: int, folders: Mapping[Path, str]) -> list[Server]:
            servers = stack.enter_context(machines.boot(engine, machines.build_image(engine), count, folders))
            for server in servers:
                server.run("ln -s /srv/dist/* .")
            return servers

        yield start


def configure(servers: list[Server]) -> None:
    """What the page leaves to the reader: to copy the secrets, and to edit the settings."""
    servers[0].run(MAKE_SECRETS)
    secrets = {name: servers[0].run(f"cat {name}") for name in ("cluster-secret", "password")}
    for server in servers:
        for name, secret in secrets.items():
            server.write(name, secret)
        server.run(PLACE_SECRETS)
        name, peers, _ = SETTINGS.replace('"n1"', f'"{server.name}"').replace("10.0.0.", "n").splitlines()
        server.run(f"sed -i 's/^name = .*/{name}/; s/^peers = .*/{peers if servers[1:] else ''}/' {CONFIG}")


def start_cluster(servers: list[Server], install: str = INSTALL) -> None:
    for server in servers:
        server.run(install)
    configure(servers)
    for server in servers:
        server.run(START)
    assert "ready" in servers[0].run(STATUS)
    warren(servers[0], "queues declare orders")


def warren(server: Server, arguments: str) -> str:
    return server.run(f"{LOG_IN}\nwarren {arguments}")


def messages(server: Server) -> list[str]:
    server.run(f"{AWAIT}\nawait ready")
    return [each["payload"] for each in json.loads(warren(server, "get orders --count 100 --json"))]


def running_version(server: Server) -> str:
    return str(json.loads(server.run(f'{LOG_IN}\ncurl -fs "$WARREN_URL/status"'))["version"])


def test_package_serves_and_leaves_nothing_behind(boot: Boot, dist: Path) -> None:
    (server,) = boot(1, {dist: "/srv/dist"})
    start_cluster([server])
    warren(server, "publish orders tea")
    assert messages(server) == ["tea"]
    server.run(f"apt-get purge -y warren\n{ERASE}")
    traces = "find /etc /usr /var/lib /run -name '*warren*'; grep warren /etc/passwd /etc/group || true"
    assert server.run(traces) == ""


@pytest.mark.long
def test_messages_outlast_an_upgrade_a_removal_and_a_purge(boot: Boot, hollow: dict[Path, str]) -> None:
    (server,) = boot(1, hollow)
    start_cluster([server])
    warren(server, "publish orders tea")
    settings, process = server.run(f"cat {CONFIG}"), server.unit("MainPID")

    server.run(f"cd /srv/next\n{UPGRADE}")
    assert (server.unit("Description"), server.run(f"cat {CONFIG}")) == (NEXT, settings)
    assert server.unit("MainPID") != process
    assert messages(server) == ["tea"]

    server.run(REMOVE)
    assert (server.unit("MainPID"), server.run(f"cat {CONFIG}")) == ("0", settings)
    assert "/var/lib/warren was kept" in server.run("apt-get purge -y warren")
    assert server.run("ls /etc/warren; find /etc/systemd -name 'warren*'").split() == [
        "cluster-secret",
        "password",
    ]

    server.write(CONFIG, settings)
    server.run(INSTALL)
    server.run(START)
    assert messages(server) == ["tea"]


@pytest.mark.long
def test_three_servers_are_upgraded_one_at_a_time_and_one_is_rolled_back(
    boot: Boot, hollow: dict[Path, str]
) -> None:
    servers = boot(3, hollow)
    start_cluster(servers)
    sent = []
    for folder, chosen in (("/srv/next", servers), ("/srv/dist", servers[:1])):
        for server in chosen:
            server.run(f"cd {folder}\n{UPGRADE}")
            assert (server.unit("Description") == NEXT) == (folder == "/srv/next")
            sent.append(f"{folder} {server.name}")
            warren(server, f"publish orders '{sent[-1]}'")
    servers[0].reboot()
    assert [messages(server) for server in servers] == [sent] * 3


@pytest.mark.long
def test_no_node_starts_before_it_is_configured(boot: Boot, hollow: dict[Path, str]) -> None:
    (server,) = boot(1, hollow)
    assert "no node was started" in server.run(f"umask 077\n{INSTALL}")
    server.reboot()
    assert (server.unit("ActiveState"), server.unit("UnitFileState")) == ("inactive", "disabled")

    code, complaint = server.attempt(START)
    assert code == 2 and "/etc/warren/" in complaint
    server.run("systemctl start warren; until systemctl is-failed warren; do sleep 0.1; done")
    assert server.run("ls -A /var/lib/warren") == ""
    modes = server.run(f"stat -c '%U:%G %a' /etc/warren {CONFIG} /var/lib/warren").splitlines()
    assert modes == ["root:warren 750", "root:warren 640", "warren:warren 750"]


@pytest.mark.long
def test_upgrade_restarts_only_a_node_that_was_meant_to_run(boot: Boot, hollow: dict[Path, str]) -> None:
    (server,) = boot(1, hollow)
    start_cluster([server])
    reinstall = "dpkg --install /srv/next/*.deb"

    server.run(f"systemctl stop warren; {reinstall}")
    assert server.unit("ActiveState") == "inactive"

    server.run(
        f"systemctl disable warren; systemctl start warren; {AWAIT}; await ready; {reinstall}; await ready"
    )
    assert server.unit("UnitFileState") == "disabled"

    process = server.unit("MainPID")
    server.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
    server.run(f"chmod +x /usr/sbin/policy-rc.d; {reinstall}; rm /usr/sbin/policy-rc.d")
    assert server.unit("MainPID") == process

    server.run(
        f"echo 'unknown = 1' >> {CONFIG}; {reinstall}; until systemctl is-failed warren; do sleep 0.1; done"
    )
    server.run(f"sed -i /^unknown/d {CONFIG}\n{UPGRADE.replace('await stoppable &&', '')}")
    assert server.unit("ActiveState") == "active"


@pytest.mark.long
def test_package_needs_nothing_of_the_image_and_ignores_other_pythons(boot: Boot, dist: Path) -> None:
    """It is installed over itself first, as in an upgrade."""
    (server,) = boot(1, {dist: "/srv/dist"})
    start_cluster([server])
    server.run(f"dpkg --install *.deb\n{AWAIT}\nawait ready")
    assert server.run("grep -rlIE '/opt/(python|warren)' /usr/lib/warren || true") == ""
    assert server.run("PYTHONHOME=/nowhere warren --version").endswith(__version__)
    code = "import curses, ssl; curses.setupterm('xterm'); assert ssl.create_default_context().get_ca_certs()"
    server.run(f'/usr/lib/warren/bin/python -c "{code}"')
    assert (
        server.run("/usr/lib/warren/bin/python -m compileall /usr/lib/warren | grep ^Compiling || true") == ""
    )
    assert server.run("dpkg --verify warren") == ""

    server.run("grep -o '/usr/[^ )]*' /usr/share/doc/warren/copyright | xargs ls")
    (glibc,) = re.findall(r"libc6 \(>= (\S+)\)", server.run("dpkg --status warren"))
    assert f"needs glibc {glibc} " in (ROOT / "docs/operations/platforms.md").read_text()


@pytest.mark.long
def test_servers_of_the_last_release_switch_to_the_package(
    boot: Boot, hollow: dict[Path, str], tmp_path: Path
) -> None:
    """Its program runs with this environment's libraries. Its unit and settings are its own."""
    old = releases.check_out_or_skip(
        releases.NEWEST, tmp_path / "old", (*releases.PACKAGES, "deploy/systemd")
    )
    servers = boot(3, hollow | {old: "/srv/old", PYTHON: "/srv/python", Path(sys.prefix): "/srv/venv"})
    command = (
        'PYTHONPATH=/srv/old:$(echo /srv/venv/lib/*/site-packages) exec /srv/python/bin/python3 -m node "$@"'
    )
    for server in servers:
        server.run("""mkdir -p /opt/warren/bin
            useradd --system --home-dir /var/lib/warren --shell /usr/sbin/nologin warren
            install -d -g warren -m 750 /etc/warren
            install -g warren -m 640 /srv/old/deploy/systemd/warren.toml /etc/warren/
            install -m 644 /srv/old/deploy/systemd/warren.service /etc/systemd/system/""")
        server.write("/opt/warren/bin/warren", f"#!/bin/sh\n{command}\n")
    configure(servers)
    for server in servers:
        server.run("chmod +x /opt/warren/bin/warren; systemctl enable --now warren")
    first = servers[0]
    first.run(f"""{AWAIT}; await ready; {LOG_IN}
        /opt/warren/bin/warren queues declare orders
        /opt/warren/bin/warren publish orders tea""")

    process = first.unit("MainPID")
    assert "still runs the node from /opt/warren" in first.run(INSTALL)
    first.run(f"apt-get purge -y warren; test -s {CONFIG}\n{INSTALL}")
    assert (first.unit("MainPID"), first.unit("UnitFileState")) == (process, "enabled")

    first.run(f"{AWAIT}\n{TO_PACKAGE}")
    assert running_version(first) == __version__
    first.run(f"{AWAIT}\n{BACK_TO_WHEEL}")
    assert running_version(first) == releases.NEWEST

    for server in servers:
        server.run(INSTALL)
        server.run(f"{AWAIT}\n{TO_PACKAGE}")
    for server in servers:
        server.run("rm -r /opt/warren")
    first.reboot()
    assert [(messages(server), running_version(server)) for server in servers] == [(["tea"], __version__)] * 3


@pytest.mark.long
def test_wheel_is_installed_as_a_service(boot: Boot, tmp_path: Path) -> None:
    """Needs the registries of pip and npm, from which this machine fetches what the server's pip would."""
    files = tmp_path / "files"
    build = sys.executable, ROOT / "deploy/release.py", "source", "wheels", "checksums", "--to", files
    subprocess.run(build, check=True)
    fetch = sys.executable, "-m", "pip", "download", "--quiet", "--dest", files / "index"
    subprocess.run([*fetch, "--requirement", ROOT / "deploy/constraints.txt"], check=True)
    (server,) = boot(1, {files: "/srv/dist", PYTHON: "/srv/python"})
    server.run("ln -s /srv/python/bin/python3.15 /usr/local/bin/")
    start_cluster([server], f"export PIP_NO_INDEX=1 PIP_FIND_LINKS=/srv/dist/index\n{INSTALL_WHEEL}")
    warren(server, "publish orders tea")
    server.reboot()
    assert messages(server) == ["tea"]
