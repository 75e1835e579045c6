"""What was written for RabbitMQ's image works with Warren's: the compose files in swapped/, and `docker run`."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import docker
import pytest
import yaml
from docker.models.containers import Container

from integration.containers.engine import STOP_S_MAX, compose_command, new_name
from integration.containers.swapped import RABBITMQ, STARTED, assert_guest_is_refused, connect, log
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.failover_scenario import confirming, declare, drain, send

pytestmark = pytest.mark.timeout(1200)  # the first test builds the image

WARNING = "may log in from other machines"


def leave_data_of_rabbitmq(mnesia: Path) -> None:
    (mnesia / "rabbit@mq/msg_stores").mkdir(parents=True)
    (mnesia / "rabbit@mq/msg_stores/0.rdq").write_text("a message")
    give_to_rabbitmq(mnesia)


def give_to_rabbitmq(folder: Path) -> None:
    """As RabbitMQ's image does at each start."""
    for path in (folder, *folder.rglob("*")):
        os.chown(path, RABBITMQ, RABBITMQ)


def files_of_rabbitmq(mnesia: Path) -> list[tuple[Path, int, int]]:
    return [
        (path, path.stat().st_uid, path.stat().st_ctime_ns) for path in sorted(mnesia.glob("rabbit@mq/**/*"))
    ]


class Swapped:
    """A copy of a project in which only the image is changed."""

    def __init__(self, engine: docker.DockerClient, image: str, source: str, place: Path) -> None:
        self.place, self._engine, self._name = place, engine, new_name()
        shutil.copytree(Path(__file__).parent / "swapped" / source, place)
        file = place / "docker-compose.yml"
        file.write_text(re.sub(r"image: rabbitmq:\S+", f"image: {image}", file.read_text()))

    def run(self, *arguments: str) -> None:
        subprocess.run(
            [*compose_command(), "-p", self._name, *arguments],
            cwd=self.place,
            check=True,
            timeout=2 * READY_S_MAX,
        )

    def ignore_data_of_rabbitmq(self, name: str) -> None:
        file = self.place / "docker-compose.yml"
        project = yaml.safe_load(file.read_text())
        variables = project["services"][name].setdefault("environment", {})
        if isinstance(variables, list):
            variables.append("WARREN_IGNORE_RABBITMQ_DATA=true")
        else:
            variables["WARREN_IGNORE_RABBITMQ_DATA"] = "true"
        file.write_text(yaml.safe_dump(project))

    def service(self, name: str) -> Container:
        labels = [f"com.docker.compose.project={self._name}", f"com.docker.compose.service={name}"]
        return self._engine.containers.list(all=True, filters={"label": labels})[0]

    def up(self, name: str) -> Container:
        """Start, and wait for the health check of the file."""
        self.run("up", "-d")
        container = self.service(name)

        def is_healthy() -> bool:
            container.reload()
            assert container.status == "running", log(container)
            return container.attrs["State"]["Health"]["Status"] == "healthy"

        assert wait_for(is_healthy, READY_S_MAX, 0.2), log(container)
        return container

    def assert_message_survives(self, name: str, login: str, vhost: str = "%2F", port: int = 5672) -> None:
        with connect(self.service(name), login, vhost, port) as connection:
            channel = confirming(connection)
            declare(channel, "kept")
            send(channel, "kept", "one")
        anonymous = [
            mount["Name"]
            for container in self._engine.containers.list(all=True, filters={"name": self._name})
            for mount in container.attrs["Mounts"]
            if mount["Destination"] == "/data"
        ]
        self.run("down")
        for volume in anonymous:  # `down` leaves them behind
            self._engine.volumes.get(volume).remove()
        with connect(self.up(name), login, vhost, port) as connection:
            assert drain(confirming(connection), "kept") == ["one"]


@pytest.fixture
def swap(engine: docker.DockerClient, image: str, tmp_path: Path) -> Iterator[Callable[[str], Swapped]]:
    projects: list[Swapped] = []

    def swapped(source: str) -> Swapped:
        projects.append(Swapped(engine, image, source, tmp_path / source))
        return projects[-1]

    yield swapped
    for project in projects:
        project.run("down", "-v")


@pytest.fixture
def run(engine: docker.DockerClient, image: str) -> Iterator[Callable[..., Container]]:
    """`docker run -p`, which waits for the line of the log that Testcontainers waits for."""
    containers: list[Container] = []

    def started(**options: object) -> Container:
        ports = {"5672/tcp": ("127.0.0.1", None)}
        container = engine.containers.run(image, name=new_name(), detach=True, ports=ports, **options)
        containers.append(container)
        assert wait_for(lambda: STARTED in log(container), READY_S_MAX, 0.2), log(container)
        return container

    yield started
    for container in reversed(containers):  # a later one may use the volume of an earlier one
        container.remove(force=True, v=True)


def test_variables_and_a_named_volume(swap: Callable[[str], Swapped]) -> None:
    project = swap("web-shop")
    broker = project.up("rabbitmq")
    assert_guest_is_refused(broker)
    assert log(broker).count("RABBITMQ_ERLANG_COOKIE") == 1
    assert WARNING not in log(broker)
    project.assert_message_survives("rabbitmq", "shop:two-cups", "orders")


def test_guest_and_a_folder_of_root(swap: Callable[[str], Swapped]) -> None:
    project = swap("task-queue")
    project.up("broker")
    project.service("worker").wait(timeout=READY_S_MAX)
    assert " 200 " in log(project.service("worker"))
    project.assert_message_survives("broker", "guest:guest")


def test_files_and_the_mnesia_folder_of_a_rabbitmq(swap: Callable[[str], Swapped]) -> None:
    project = swap("microservices")
    mnesia = project.place / "mnesia"
    leave_data_of_rabbitmq(mnesia)
    before = files_of_rabbitmq(mnesia)
    project.run("up", "-d", "rabbitmq")
    assert wait_for(lambda: "warren migrate" in log(project.service("rabbitmq")), READY_S_MAX)
    assert not (mnesia / "warren").exists()
    project.ignore_data_of_rabbitmq("rabbitmq")
    broker = project.up("rabbitmq")
    with connect(broker, "billing:in-arrears", "events", 5673) as connection:
        connection.channel().queue_declare("invoices", passive=True)
    assert_guest_is_refused(broker, 5673)
    named = ("cluster_partition_handling", "rabbitmq_shovel", "its files are left alone")
    assert [log(broker).count(name) for name in named] == [1, 0, 1]
    project.assert_message_survives("rabbitmq", "billing:in-arrears", "events", 5673)
    assert files_of_rabbitmq(mnesia) == before


def test_user_of_rabbitmq_and_a_default_user_beside_definitions(swap: Callable[[str], Swapped]) -> None:
    project = swap("legacy")
    leave_data_of_rabbitmq(project.place / "rabbitmq/mnesia")
    give_to_rabbitmq(project.place / "rabbitmq")
    project.ignore_data_of_rabbitmq("mq")
    broker = project.up("mq")
    for login in ("admin:admin", "reports:monthly"):
        connect(broker, login).close()
    assert_guest_is_refused(broker)


def test_start_script_and_a_user_of_the_machine(swap: Callable[[str], Swapped]) -> None:
    project = swap("start-script")
    broker = project.up("rabbit")
    connect(broker, "app:from-the-shell").close()
    assert [log(broker).count(name) for name in ("rabbitmq_tracing", "consumer_timeout")] == [1, 0]


def test_guest_gets_in_with_a_warning_also_after_rabbitmq_has_had_the_folder(
    run: Callable[..., Container], tmp_path: Path
) -> None:
    """The folder is one that only its owner may enter."""
    volumes = [f"{tmp_path}:/var/lib/rabbitmq"]
    first = run(volumes=volumes)
    with connect(first, "guest:guest") as connection:
        declare(connection.channel(), "kept")
    assert wait_for(lambda: WARNING in log(first), READY_S_MAX)
    first.stop(timeout=STOP_S_MAX)
    give_to_rabbitmq(tmp_path)
    with connect(run(volumes=volumes), "guest:guest") as connection:
        connection.channel().queue_declare("kept", passive=True)


def test_data_that_exist_stay_in_their_place_and_closed_to_guest(
    run: Callable[..., Container], tmp_path: Path
) -> None:
    """The first start is that of a release, which let guest in only from the container itself."""
    first = run(environment={"WARREN_LOOPBACK_USERS": "guest"}, cap_drop=["ALL"], read_only=True)
    first.stop(timeout=STOP_S_MAX)
    second = run(volumes_from=[first.id], volumes=[f"{tmp_path}:/var/lib/rabbitmq"])
    assert_guest_is_refused(second)
    assert list(tmp_path.iterdir()) == []


def test_folder_that_cannot_be_taken_over_ends_it_with_one_line(
    engine: docker.DockerClient, image: str, tmp_path: Path
) -> None:
    volumes = [f"{tmp_path}:/var/lib/rabbitmq"]
    with pytest.raises(docker.errors.ContainerError) as caught:
        engine.containers.run(image, name=new_name(), volumes=volumes, cap_drop=["ALL"], remove=True)
    (line,) = caught.value.stderr.decode().splitlines()
    assert "chown 5672 DIRECTORY" in line


def test_definitions_are_there_when_the_log_says_that_it_has_started(run: Callable[..., Container]) -> None:
    """Testcontainers connects at once, and only once."""
    definitions = Path(__file__).parent / "swapped/legacy/definitions.json"
    broker = run(volumes=[f"{definitions}:/d.json:ro"], environment={"WARREN_DEFINITIONS": "/d.json"})
    assert "definitions: imported" in log(broker).partition(STARTED)[0]
    assert_guest_is_refused(broker)


@pytest.mark.parametrize(
    "write", ["rabbitmq-plugins enable rabbitmq_mqtt", "echo 'heartbeat = 5' >> /etc/rabbitmq/rabbitmq.conf"]
)
def test_write_that_needs_root_names_the_tag(
    run: Callable[..., Container], tmp_path: Path, write: str
) -> None:
    command = ["bash", "-c", f"{write}; rabbitmq-server"]
    container = run(command=command, volumes=[f"{tmp_path / 'new'}:/etc/rabbitmq"])
    assert "use the tag of the image that ends in -root" in log(container)
