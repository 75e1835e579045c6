"""Logs and logins of a container in which Warren's image replaces RabbitMQ's."""

import pika
import pytest
from docker.models.containers import Container

from integration.helpers.failover_scenario import Client

RABBITMQ = 999
STARTED = "Server startup complete"


def log(container: Container) -> str:
    return bytes(container.logs()).decode()


def connect(container: Container, login: str, vhost: str = "%2F", port: int = 5672) -> Client:
    container.reload()
    published = container.ports[f"{port}/tcp"][0]["HostPort"]
    return Client(pika.URLParameters(f"amqp://{login}@127.0.0.1:{published}/{vhost}"))


def assert_guest_is_refused(container: Container, port: int = 5672) -> None:
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        connect(container, "guest:guest", port=port)
