"""The image: without root and without a compiler, and it knows how it is."""

import os
import signal
from collections.abc import Iterator

import docker
import pytest

from integration.containers.engine import STOP_S_MAX, new_name, run_once
from integration.harness import READY_S_MAX, wait_for

pytestmark = pytest.mark.timeout(1200)  # the first test builds the image


@pytest.fixture
def container(engine: docker.DockerClient, image: str) -> Iterator[object]:
    """One container without peers and ports."""
    started = engine.containers.run(image, name=new_name(), detach=True)
    yield started
    started.remove(force=True, v=True)


def ask(engine: docker.DockerClient, image: str, *command: str) -> str:
    code, output = run_once(engine, image, *command)
    assert code == 0, output
    return output.strip()


def test_it_has_nothing_that_only_a_build_needs(engine: docker.DockerClient, image: str) -> None:
    """Static libraries, Python's headers and tests, and the caches of package managers."""
    script = """find /opt /root /home /var/cache /var/lib/apt -name '*.a' -o -name Python.h -o -name '*.whl' \
        -o -name '*.conda' -o -name '*.deb' -o -name '*_Packages*' -o -path '*/python3.*/test' 2>/dev/null; true"""
    assert ask(engine, image, "sh", "-c", script) == ""


def test_it_is_not_root(engine: docker.DockerClient, image: str) -> None:
    assert ask(engine, image, "id", "-u") == "5672"
    assert ask(engine, image, "sh", "-c", "touch /opt/warren/x /usr/x /etc/x 2>/dev/null || echo no") == "no"


def test_it_has_no_compiler(engine: docker.DockerClient, image: str) -> None:
    tools = "for tool in cc gcc g++ clang as ld make pip pip3 cython; do command -v $tool; done; true"
    assert ask(engine, image, "sh", "-c", tools) == ""


def test_it_trusts_nobody_of_the_machine_that_built_it(engine: docker.DockerClient, image: str) -> None:
    assert ask(engine, image, "sh", "-c", "ls /usr/local/share/ca-certificates 2>/dev/null; true") == ""


def test_it_trusts_the_public_cas(engine: docker.DockerClient, image: str) -> None:
    """The keys of a public OAuth server are fetched over HTTPS."""
    count = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"
    assert int(ask(engine, image, "python3", "-c", count)) > 50


def test_it_trusts_a_ca_that_is_added_to_the_system(engine: docker.DockerClient, root_image: str) -> None:
    """Its Python has an OpenSSL of its own, which must not have its own CAs."""
    script = """openssl req -x509 -newkey ed25519 -nodes -subj /CN=added -keyout /dev/null \
            -out /usr/local/share/ca-certificates/added.crt 2>/dev/null
        code="import ssl; print('added' in str(ssl.create_default_context().get_ca_certs()))"
        ask() { /opt/warren/bin/python -c "$code"; }
        ask; update-ca-certificates >/dev/null 2>&1; ask"""
    assert ask(engine, root_image, "bash", "-c", script).split() == ["False", "True"]


def test_its_python_has_what_the_commands_load_late(engine: docker.DockerClient, image: str) -> None:
    """The build removes libraries, and the descriptions of terminals that `warren top` needs are Debian's."""
    script = """import bz2, compression.zstd, ctypes, curses, lzma, pyexpat, sqlite3, _decimal, _hashlib, _uuid
curses.setupterm("xterm-256color")
print(curses.tigetnum("colors"))"""
    assert ask(engine, image, "python3", "-c", script) == "256"


def test_only_the_user_root_may_change_its_python(engine: docker.DockerClient, image: str) -> None:
    """OpenShift runs a container in the group root."""
    folders = "/opt/python", "/opt/warren/bin", "/opt/warren/lib"
    assert ask(engine, image, "find", *folders, "!", "-type", "l", "-perm", "/go+w") == ""


def test_setuid_helper_stays_in_the_volume(engine: docker.DockerClient, image: str) -> None:
    """It refuses names that lead out of /var/lib/rabbitmq, and makes the folder for a name that does not."""
    script = """cd /var/lib/rabbitmq; ln -s /opt link; mkdir mnesia
        for name in .. /opt link link/. mnesia; do /usr/local/libexec/warren-make-data $name; echo -n "$? "; done
        stat -c %u mnesia/warren /opt/warren; ls -d /var/lib/warren 2>/dev/null; true"""
    assert ask(engine, image, "bash", "-c", script).split() == ["1", "1", "1", "1", "0", "5672", "0"]


def test_it_runs_the_compiled_codec(engine: docker.DockerClient, image: str) -> None:
    assert (
        ask(
            engine,
            image,
            "python3",
            "-c",
            "from node.protocols.amqp091.wire import codec; print(codec.COMPILED)",
        )
        == "True"
    )


def test_health_and_end(container: object) -> None:
    """The health check finds it healthy; SIGTERM ends it kindly, with exit code 0 and without being killed."""

    def health() -> bool:
        container.reload()
        return container.attrs["State"]["Health"]["Status"] == "healthy"

    assert wait_for(health, READY_S_MAX), container.logs()
    container.stop(timeout=STOP_S_MAX)
    assert container.wait()["StatusCode"] == 0


def test_health_check_finds_a_node_that_hangs(container: object) -> None:
    """It asks the node itself. It runs every five seconds, so it starts no other program: it gets no PATH here."""

    def check() -> tuple[int, str]:
        code, output = container.exec_run(["/usr/local/bin/warren-ready"], environment={"PATH": "/nowhere"})
        return code, output.decode()

    assert wait_for(lambda: check() == (0, "ready\n"), READY_S_MAX), container.logs()
    container.reload()
    process = container.attrs["State"]["Pid"]
    os.kill(process, signal.SIGSTOP)
    try:
        assert check() == (1, "no answer\n")
    finally:
        os.kill(process, signal.SIGCONT)


def test_directory_of_another_user_ends_it_with_one_line(engine: docker.DockerClient, image: str) -> None:
    """A directory of the machine that is mounted as /data belongs to root at first."""
    code, output = run_once(engine, image, environment={"WARREN_DATA": "/root/data"})
    assert code == 1
    assert output == (
        "warren: data directory /root/data: user 5672, who runs this process, may not write there "
        "(to allow it: chown 5672 /root/data)\n"
    )


def test_a_wrong_setting_ends_it_with_one_line(engine: docker.DockerClient, image: str) -> None:
    code, output = run_once(engine, image, environment={"WARREN_SHARDS": "many"})
    assert code == 2
    assert output.count("\n") == 1 and "WARREN_SHARDS" in output
