"""RabbitMQ's stream clients with their default settings, each with a program in programs/.

A program reads NAME (the prefix of its streams) and PORT. Its argument is

- `scenes`: it uses the library's features in turn, and prints `SCENE: what it saw` for each;
- `load`: until it is ended, it publishes numbers to NAME.live under a name, and reads that stream.
  It prints `confirmed: NUMBER` and `received: NUMBER`;
- `group`, only in Java: as `load`, but NAME.live is a super stream, which a group of single active consumers reads.

The libraries are installed at their first use, outside the project's environment.
"""

import sys
from pathlib import Path

import pytest

from integration.libraries.runner import BUILT, SHORT_LIVED_JVM, Library, build, install_jars, install_package

PROGRAMS = Path(__file__).with_name("programs")
RSTREAM = "rstream==1.1.2"


def _python() -> list[str]:
    path = install_package(RSTREAM)
    return ["env", f"PYTHONPATH={path}", sys.executable, "-u", str(PROGRAMS / "with_rstream.py")]


def _node() -> list[str]:
    target = BUILT / "stream-js"
    build(target, ["npm", "install", "--silent", f"--prefix={target}", "rabbitmq-stream-js-client@1.0.0"])
    return ["env", f"NODE_PATH={target / 'node_modules'}", "node", str(PROGRAMS / "stream_js.cjs")]


def _go() -> list[str]:
    source, target = PROGRAMS / "go", BUILT / "stream-go"
    build(target, ["go", "build", "-C", str(source), "-o", str(target)], *source.iterdir())
    return [str(target)]


def _java() -> list[str]:
    pom, source = PROGRAMS / "java" / "pom.xml", PROGRAMS / "java" / "StreamClient.java"
    jars, classes = BUILT / "stream-jars", BUILT / "stream-classes"
    install_jars(pom, jars)
    javac = ["javac", *(f"-J{each}" for each in SHORT_LIVED_JVM), "-proc:none"]
    build(classes, [*javac, "-cp", f"{jars}/*", "-d", str(classes), str(source)], pom, source)
    return ["java", *SHORT_LIVED_JVM, "-cp", f"{classes}:{jars}/*", "StreamClient"]


CLIENTS = {
    library.name: library
    for library in (
        Library("python", "stream", _python),
        Library("javascript", "stream", _node, ("npm",)),
        Library("go", "stream", _go, ("go",)),
        Library("java", "stream", _java, ("mvn", "javac")),
    )
}


def installed(name: str) -> Library:
    """Skips the test if a tool is missing."""
    if missing := CLIENTS[name].missing_tools:
        pytest.skip(f"not installed: {missing}")
    CLIENTS[name].install()
    return CLIENTS[name]
