"""The pytest plugin, in runs of pytest as a project would have them."""

import os
import socket
import subprocess
import sys
from pathlib import Path

from integration.harness import END_S_MAX, HOST, wait_for
from tests.docs.manual import find_block

ROOT = Path(__file__).parents[2]
ISOLATED = """
from pathlib import Path

@pytest.mark.parametrize("round", range(4))
def test_starts_empty(warren, round):
    Path(f"{warren.port}.port").touch()
    with pika.Connection(pika.URLParameters(warren.url)) as connection:
        channel = connection.channel()
        assert channel.queue_declare("orders", durable=True).method.message_count == 0
        channel.basic_publish("", "orders", b"left over")

def test_stomp_reaches_the_virtual_host(warren):
    import socket
    from websockets.sync.client import connect

    login = f"CONNECT\\nhost:{warren.vhost}\\n\\n\\0"
    with socket.create_connection((warren.host, warren.stomp_port)) as plain:
        plain.sendall(login.encode())
        assert plain.recv(9, socket.MSG_WAITALL) == b"CONNECTED"
    with connect(f"ws://{warren.host}:{warren.web_stomp_port}/ws", proxy=None) as web:
        web.send(login)
        assert web.recv().startswith("CONNECTED")

def test_stream_port_is_open(warren):
    import socket

    socket.create_connection((warren.host, warren.stream_port)).close()

def test_mqtt_reaches_the_virtual_host(warren):
    from paho.mqtt.publish import single

    with pika.Connection(pika.URLParameters(warren.url)) as connection:
        channel = connection.channel()
        channel.queue_declare("readings", durable=True)
        channel.queue_bind("readings", "amq.topic", "room.*")
        login = {"username": warren.mqtt_user, "password": warren.password}
        single("room/1", b"21", qos=1, hostname=warren.host, port=warren.mqtt_port, auth=login)
        assert channel.basic_get("readings", auto_ack=True)[2] == b"21"
"""
OUTAGE = """
def test_cluster_returns_from_an_outage(warren_cluster):
    for node in warren_cluster.nodes:
        open(f"{node.port}.port", "w").close()
    with connect(warren_cluster.urls) as connection:
        channel = connection.channel()
        confirms = SimpleQueue()
        channel.confirm_delivery(confirms.put)
        assert channel.queue_declare("orders", durable=True).method.message_count == 0
        channel.basic_publish("", "orders", b"kept")
        confirms.get(timeout=30)
    for node in (*warren_cluster.nodes, warren_cluster.nodes[0]):
        node.kill()
    with pytest.raises(ConnectionError):
        connect(warren_cluster.urls)
    for node in (*warren_cluster.nodes[1:], warren_cluster.nodes[1]):
        node.start()
    with connect([warren_cluster.nodes[2].url]) as connection:
        assert connection.channel().basic_get("orders", auto_ack=True)[2] == b"kept"
"""


def run_pytest(project: Path, tests: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    (project / "temporary").mkdir()
    (project / "test_it.py").write_text(tests)
    environment = {
        **os.environ,
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": str(ROOT),
        "TMPDIR": str(project / "temporary"),
        "WARREN_DEFAULT_USER": "meant-for-another-broker",
        "RABBITMQ_DEFAULT_USER": "meant-for-another-broker",
    }
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "pytest_warren",
        f"--basetemp={project / 'base'}",
        *arguments,
    ]
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)


def leftovers(project: Path) -> list[str]:
    """Temporary files, and the ports that tests have noted and that are still open."""
    found = [file.name for file in (project / "temporary").iterdir()]
    for file in project.glob("*.port"):
        with socket.socket() as probe:
            if probe.connect_ex((HOST, int(file.stem))) == 0:
                found.append(file.name)
    return found


def test_parallel_workers_get_a_broker_each_and_leave_nothing(tmp_path: Path) -> None:
    """The example of the docs runs too."""
    example = find_block("docs/testing-with-pytest.md", "def test_order_arrives")
    done = run_pytest(tmp_path, f"import pytest\n{example}{ISOLATED}", "-p", "xdist.plugin", "-n", "2")
    assert "8 passed" in done.stdout, done.stdout + done.stderr
    assert len(list(tmp_path.glob("*.port"))) == 2
    assert leftovers(tmp_path) == []


def test_nodes_of_a_cluster_can_be_killed_and_started(tmp_path: Path) -> None:
    example = find_block("docs/testing-with-pytest.md", "def test_order_survives_its_node")
    done = run_pytest(tmp_path, f"import pytest\n{example}{OUTAGE}")
    assert "2 passed" in done.stdout, done.stdout + done.stderr
    assert leftovers(tmp_path) == []


def test_nothing_is_left_when_pytest_is_killed(tmp_path: Path) -> None:
    tests = (
        "import os\ndef test_dies(warren):\n    open(f'{warren.port}.port', 'w')\n    os.kill(os.getpid(), 9)"
    )
    assert run_pytest(tmp_path, tests).returncode == -9
    assert wait_for(lambda: not leftovers(tmp_path), END_S_MAX)


def test_plugin_imports_nothing_of_the_broker() -> None:
    """Every run of pytest pays for this import, also one that needs no broker."""
    program = "import sys, pytest_warren; print(sorted({'node', 'cluster', 'pydantic'} & set(sys.modules)))"
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True) == "[]\n"
