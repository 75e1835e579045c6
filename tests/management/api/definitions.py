"""Sample definitions, and the ways in which a node loads a file of them."""

import argparse
import asyncio
from pathlib import Path

from node.cli.api_client import ApiClient
from node.cli.commands import definitions as command
from node.management.administration import Administration
from node.runtime import load_definitions
from tests.management.api.client import ApiDriver
from tests.management.api.sockets import http_server

QUEUE = {
    "name": "jobs",
    "vhost": "/",
    "durable": True,
    "auto_delete": False,
    "arguments": {"x-max-length": 5},
}
EXCHANGE = {
    "name": "news",
    "vhost": "/",
    "type": "topic",
    "durable": True,
    "auto_delete": False,
    "internal": False,
    "arguments": {},
}
BINDING = {
    "source": "news",
    "vhost": "/",
    "destination": "jobs",
    "destination_type": "queue",
    "routing_key": "a.#",
    "arguments": {},
}
GOVERNED = {"pattern": "^j", "apply-to": "queues", "definition": {"max-length": 9}, "priority": 1}
POLICY = {"vhost": "/", "name": "p", **GOVERNED}
OPERATOR = {"vhost": "/", "component": "operator_policy", "name": "o", "value": GOVERNED}
SHA256 = "rabbit_password_hashing_sha256"
OLD = {"password_hash": "5P2Lm828mOYH1fvLfF/TLr8VRb4Ok4WrzmfcW0gjgK8t0Zxx", "hashing_algorithm": SHA256}
"""What RabbitMQ keeps of the password test12."""
ANNA = {"name": "anna", **OLD, "tags": ["management"], "limits": {"max-channels": 5}}


def at_the_start(api: ApiDriver, file: Path) -> None:
    administration = Administration(api.core, api.alone.turn)
    asyncio.run(load_definitions.load(api.core, administration, load_definitions.read_definitions(file)))


def by_command(api: ApiDriver, file: Path) -> None:
    """The real command, against the node on a free port."""

    async def serve() -> None:
        async with http_server(api) as url:
            options = argparse.Namespace(
                file=file, vhost=None, dry_run=False, no_users=False, pause_links=False, yes=False
            )
            await asyncio.to_thread(command._import, ApiClient(url), options)

    asyncio.run(serve())
