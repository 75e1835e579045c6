"""Runs the programs of programs/: one for each client library of AMQP 1.0 and STOMP.

A program reads NAME (the prefix of its queues), PORTS (of all nodes), TLS_PORT and CA_FILE. Its argument is

- `scenes`: it uses the library's features in turn, and prints `SCENE: what it saw` for each;
- `load`: until it is ended, it sends bursts of numbers to `amq.direct`, consumes NAME.live, and fails over.
  It prints `confirmed: NUMBER` after the broker's answer, and `received: NUMBER` before its own ack.

The libraries are installed at their first use, outside the project's environment.
"""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from integration.examples.programs import install_modules
from integration.harness import Node, exclusively
from integration.page.browser import CHROMIUM, WITHOUT_NETLINK

PROGRAMS = Path(__file__).with_name("programs")
BUILT = Path(__file__).parents[2] / "build" / "libraries"
SHORT_LIVED_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
SCENES_S_MAX = 600
STOMP_PY = "stomp.py==9.0.0"
PROTON = "python-qpid-proton==0.40.0"
DRAMATIQ = "dramatiq==2.2.1"
TASKIQ = "taskiq-aio-pika==0.6.1"
RASCAL = "rascal@21.0.1", "amqplib@2.4.6"


def build(target: Path, command: list[str], *sources: Path) -> None:
    """Run a command, unless it has succeeded since the sources changed."""
    BUILT.mkdir(parents=True, exist_ok=True)
    stamp = Path(f"{target}.done")
    with exclusively(BUILT):
        if not stamp.exists() or any(each.stat().st_mtime > stamp.stat().st_mtime for each in sources):
            shutil.rmtree(target, ignore_errors=True)
            subprocess.run(command, check=True)
            stamp.touch()


def install_package(requirement: str) -> Path:
    """Returns the folder for PYTHONPATH."""
    target = BUILT / requirement.replace("==", "-")
    build(target, [sys.executable, "-m", "pip", "install", "--quiet", f"--target={target}", requirement])
    return target


def install_jars(pom: Path, jars: Path) -> None:
    """The phase `validate` checks the versions of Java and Maven."""
    goals = "validate", "dependency:copy-dependencies"
    build(jars, ["mvn", "-q", "-f", str(pom), *goals, f"-DoutputDirectory={jars}"], pom)


def _python(script: str, requirement: str) -> list[str]:
    return ["env", f"PYTHONPATH={install_package(requirement)}", sys.executable, "-u", str(PROGRAMS / script)]


def _node(script: str) -> list[str]:
    install_modules()
    return ["env", f"CHROMIUM={CHROMIUM}", *WITHOUT_NETLINK, "node", str(PROGRAMS / script)]


def _celery() -> list[str]:
    return [sys.executable, str(PROGRAMS / "frameworks/with_celery.py")]


def _rascal() -> list[str]:
    target = BUILT / RASCAL[0]
    build(target, ["npm", "install", "--silent", "--ignore-scripts", f"--prefix={target}", *RASCAL])
    return ["env", f"NODE_PATH={target}/node_modules", "node", str(PROGRAMS / "frameworks/with_rascal.cjs")]


def _go() -> list[str]:
    source, target = PROGRAMS / "go", BUILT / "go-amqp"
    build(target, ["go", "build", "-C", str(source), "-o", str(target)], *source.iterdir())
    return [str(target)]


def _java(main: str, project: str = "java") -> list[str]:
    """Args: project: a folder with its own versions of the libraries."""
    shared, pom = PROGRAMS / "java", PROGRAMS / project / "pom.xml"
    sources = {shared / "Program.java", *pom.parent.glob("*.java")}
    jars, classes = BUILT / f"{project}-jars", BUILT / f"{project}-classes"
    install_jars(pom, jars)
    javac = ["javac", *(f"-J{each}" for each in SHORT_LIVED_JVM), "-encoding", "UTF-8", "-proc:none"]
    build(classes, [*javac, "-cp", f"{jars}/*", "-d", str(classes), *map(str, sources)], pom, *sources)
    encodings = "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8"
    return ["java", *SHORT_LIVED_JVM, *encodings, "-cp", f"{classes}:{shared}:{jars}/*", main]


@dataclass(frozen=True, slots=True)
class Library:
    """A client library, and the program that uses it.

    Attributes:
        listener: the setting of the port to which it connects.
        install: returns the program's command.
        tools: what must be on the PATH.
    """

    name: str
    listener: str
    install: Callable[[], list[str]]
    tools: tuple[str, ...] = ()

    @property
    def missing_tools(self) -> list[str]:
        return [tool for tool in self.tools if not shutil.which(tool)]

    @property
    def transcript(self) -> Path:
        """What the scenes print with Warren."""
        return Path(__file__).with_name("transcripts") / f"{self.name}.txt"

    @contextlib.contextmanager
    def running(self, mode: str, variables: Mapping[str, str]) -> Iterator[subprocess.Popen[str]]:
        command, environment = [*self.install(), mode], {**os.environ, **variables}
        with subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def play(self, variables: Mapping[str, str]) -> str:
        with self.running("scenes", variables) as process:
            try:
                return process.communicate(timeout=SCENES_S_MAX)[0]
            except subprocess.TimeoutExpired as error:
                return f"{(error.output or b'').decode()}the next scene hangs\n"


LIBRARIES = {
    library.name: library
    for library in (
        Library("proton", "amqp", partial(_python, "qpid_proton.py", PROTON), ("cc",)),
        Library("jms", "amqp", partial(_java, "QpidJms"), ("mvn", "javac")),
        Library("rhea", "amqp", partial(_node, "rhea.mjs"), ("npm",)),
        Library("go-amqp", "amqp", _go, ("go",)),
        Library("stomp-py", "stomp", partial(_python, "stomp_py.py", STOMP_PY)),
        Library("stomp-js", "web_stomp", partial(_node, "chromium.mjs"), ("npm", "chromium-headless-shell")),
        Library("spring", "stomp", partial(_java, "SpringRelay"), ("mvn", "javac")),
    )
}


SPRING_AMQP = Library("spring-amqp", "amqp", partial(_java, "Scenes", "spring_amqp"), ("mvn", "javac"))
SPRING_AMQP_LOAD = Library("spring-amqp", "amqp", partial(_java, "Load", "spring_amqp"), ("mvn", "javac"))
"""These two take Spring's properties: test_spring_amqp.py."""
SPRING_JMS = Library("spring-jms", "amqp", partial(_java, "SpringJms"), ("mvn", "javac"))
"""It has no scenes, and a load of its own: test_spring_jms.py."""
SPRING_TOPICS = Library("spring-topics", "amqp", partial(_java, "SpringTopics"), ("mvn", "javac"))
"""For test_spring_topics.py."""
JMS_REDELIVERY = Library("jms-redelivery", "amqp", partial(_java, "JmsRedelivery"), ("mvn", "javac"))
"""Its scenes have queues of their own: test_jms_redelivery.py."""
FRAMEWORKS = {
    library.name: library
    for library in (
        Library("celery", "amqp", _celery),
        Library("dramatiq", "amqp", partial(_python, "frameworks/with_dramatiq.py", DRAMATIQ)),
        Library("taskiq", "amqp", partial(_python, "frameworks/with_taskiq.py", TASKIQ)),
        Library("spring-amqp", "amqp", partial(_java, "Jobs", "spring_amqp"), ("mvn", "javac")),
        Library("rascal", "amqp", _rascal, ("npm",)),
    )
}
"""They publish and work on jobs: test_frameworks.py."""


def declare_queues(node: Node, name: str) -> None:
    """What a program expects. The queue types are for RabbitMQ."""
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{name}.dead"}
    queues = {
        "work": {"x-queue-type": "quorum", **dead_letters},
        "full": {"x-max-length": 0, "x-overflow": "reject-publish"},
        "dead": {},
        "live": {},
        "kept": {},
    }
    for queue, arguments in queues.items():
        node.api("PUT", f"queues/%2F/{name}.{queue}", {"durable": True, "arguments": arguments})
    for queue in ("live", "kept"):
        node.api("POST", f"bindings/%2F/e/amq.direct/q/{name}.{queue}", {"routing_key": name})
