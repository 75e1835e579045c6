"""The Dockerfiles in derived/ were written for RabbitMQ's image. They build and serve with only FROM changed."""

import re
import shutil
from pathlib import Path

import docker
import pytest

from integration.containers.engine import new_name, run_once
from integration.containers.swapped import RABBITMQ, STARTED, assert_guest_is_refused, connect, log
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.failover_scenario import confirming, drain, send

pytestmark = pytest.mark.timeout(1200)  # the first test builds the image

PROJECTS = sorted((Path(__file__).parent / "derived").iterdir())


@pytest.mark.parametrize("project", PROJECTS, ids=lambda path: path.name)
def test_project_serves_its_user_and_not_as_root(
    engine: docker.DockerClient, root_image: str, project: Path, tmp_path: Path
) -> None:
    name, file = new_name(), shutil.copytree(project, tmp_path / "project") / "Dockerfile"
    file.write_text(re.sub(r"FROM rabbitmq:\S+", f"FROM {root_image}", file.read_text()))
    has_script = any("set up" in each.read_text() for each in project.iterdir())
    engine.images.build(path=str(file.parent), tag=name, network_mode="host", rm=True, forcerm=True)
    broker = engine.containers.run(name, name=name, detach=True, ports={"5672/tcp": ("127.0.0.1", None)})
    try:
        assert wait_for(
            lambda: STARTED in log(broker) and (not has_script or "set up" in log(broker)), READY_S_MAX, 0.2
        ), log(broker)
        with connect(broker, "app:secret", "shop") as connection:
            channel = confirming(connection)
            send(channel, "jobs", "one")
            assert drain(channel, "jobs") == ["one"]
        assert_guest_is_refused(broker)
        rows = broker.top(ps_args="-o pid,uid,args")["Processes"]
        assert [int(uid) for _, uid, command in rows if "warren serve" in command] == [RABBITMQ]
        assert broker.exec_run("rabbitmqctl -s list_users user").output == b"app\n"
        assert broker.exec_run("rabbitmqctl list_users", user="nobody").exit_code == 69
        for plugin in ("rabbitmq_mqtt", "rabbitmq_stomp"):
            is_enabled = broker.exec_run(f"rabbitmq-plugins is_enabled {plugin}").exit_code == 0
            assert is_enabled == (plugin in file.read_text())
    finally:
        broker.remove(force=True, v=True)
        engine.images.remove(name)


def test_python_that_a_project_installs_comes_before_that_of_the_image(
    engine: docker.DockerClient, root_image: str, tmp_path: Path
) -> None:
    name = new_name()
    (tmp_path / "Dockerfile").write_text(
        f"FROM {root_image}\n"
        "RUN python3 -c 'import json'\n"
        "RUN apt-get update && apt-get install -y --no-install-recommends python3-six\n"
    )
    engine.images.build(path=str(tmp_path), tag=name, network_mode="host", rm=True, forcerm=True)
    try:
        found = run_once(engine, name, "python3", "-c", "import six, sys; print(sys.executable)")
        assert found == (0, "/usr/bin/python3\n")
        assert run_once(engine, name, "warren", "--version")[0] == 0
    finally:
        engine.images.remove(name)


def test_both_tags_have_the_same_layers(engine: docker.DockerClient, image: str, root_image: str) -> None:
    layers = engine.images.get(root_image).attrs["RootFS"]["Layers"]
    assert engine.images.get(image).attrs["RootFS"]["Layers"][: len(layers)] == layers
