"""Real brokers for the far end of a shovel over AMQP 1.0. Both let in guest, and clients without a name."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pika

from bench.ports import PortBlock
from bench.rabbitmq import Missing, RabbitMq
from integration.harness import HOST
from integration.libraries.runner import BUILT, SHORT_LIVED_JVM, install_jars
from node.net.tls.ca import CertificateAuthority

SOURCES = Path(__file__).with_name("artemis")
SMALL = "small."
"""A queue whose name begins so is full after about a hundred messages."""


class RabbitMqPeer:
    """One node, with quorum queues. A full one rejects messages."""

    name = "RabbitMQ"

    def __init__(self, folder: Path, port: int) -> None:
        self.port, self.tls_port = port, port + 1
        self.ca = CertificateAuthority(folder / "certs")
        certificate, key = self.ca.make("peer", (HOST,))
        settings = (
            f"listeners.ssl.1 = {HOST}:{self.tls_port}",
            f"ssl_options.cacertfile = {self.ca.file}",
            f"ssl_options.certfile = {certificate}",
            f"ssl_options.keyfile = {key}",
            "ssl_options.verify = verify_peer",
            "ssl_options.fail_if_no_peer_cert = false",
            "ssl_cert_login_from = common_name",
            *(f"auth_mechanisms.{i} = {each}" for i, each in enumerate(("PLAIN", "ANONYMOUS", "EXTERNAL"))),
        )
        node = RabbitMq(folder / "data", 1, port, plugins=["rabbitmq_auth_mechanism_ssl"], settings=settings)
        self.start, self.stop, self.kill_and_restart = node.start, node.stop, node.kill_and_restart
        self.control = node.control

    def address(self, queue: str) -> str:
        return f"/queues/{queue}"

    def declare(self, queue: str) -> int:
        """Returns how many messages are ready."""
        limit = {"x-max-length": 100, "x-overflow": "reject-publish"} if queue.startswith(SMALL) else {}
        with pika.BlockingConnection(pika.ConnectionParameters(HOST, self.port)) as connection:
            arguments = {"x-queue-type": "quorum", **limit}
            answer = connection.channel().queue_declare(queue, durable=True, arguments=arguments)
        return int(answer.method.message_count)

    def is_empty(self, queue: str) -> bool:
        """Also of unsettled messages."""
        return f"{queue}\t0" in self.control("list_queues", "name", "messages").splitlines()


class ArtemisPeer:
    """From the jars of Maven Central. A full queue grants no more credit."""

    name = "Artemis"

    def __init__(self, folder: Path, port: int) -> None:
        self.port, self.tls_port = port, port + 1
        self.ca = CertificateAuthority(folder / "certs")
        self._folder = folder
        self._running = ExitStack()

    def start(self) -> None:
        if not (shutil.which("mvn") and shutil.which("javac")):
            raise Missing("Artemis needs mvn and javac on PATH")
        jars = BUILT / "artemis"
        install_jars(SOURCES / "pom.xml", jars)
        if not (store := self._folder / "keys.pem").exists():
            store.write_text("".join(file.read_text() for file in reversed(self.ca.make("peer", (HOST,)))))
        acceptors = (
            f"tcp://{HOST}:{self.port}?protocols=AMQP",
            f"tcp://{HOST}:{self.tls_port}?protocols=AMQP;sslEnabled=true;keyStoreType=PEM;keyStorePath={store}",
        )
        command = ["java", *SHORT_LIVED_JVM, "-Xmx512m", "-cp", f"{jars}/*", str(SOURCES / "Peer.java")]
        with (self._folder / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [*command, str(self._folder), *acceptors],
                0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        self._running.enter_context(self._process)
        self._running.callback(self._process.kill)
        self.declare("started")

    def stop(self) -> None:
        self._running.close()

    def kill_and_restart(self) -> None:
        self.stop()
        self.start()

    def address(self, queue: str) -> str:
        return queue

    def declare(self, queue: str) -> int:
        """Returns how many messages it has."""
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(f"{queue}\n".encode())
        answer = self._process.stdout.readline()
        assert answer, (self._folder / "log").read_text()[-2000:]
        return int(answer)

    def is_empty(self, queue: str) -> bool:
        return not self.declare(queue)


Peer = RabbitMqPeer | ArtemisPeer


@contextmanager
def running(kind: type[Peer], folder: Path) -> Iterator[Peer]:
    """Raises Missing if the broker cannot be had."""
    with ExitStack() as stack:
        ports = PortBlock()
        stack.callback(ports.release)
        peer = kind(folder, ports.base + 10)
        stack.callback(peer.stop)
        peer.start()
        yield peer
