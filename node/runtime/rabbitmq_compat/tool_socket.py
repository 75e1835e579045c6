"""The Unix socket by which RabbitMQ's tools in the container reach one process of the node.

A tool sends the name of its request in a line. When the process has done it, it answers with a JSON object of `notes`
and an `error`. Only the node's user and root may connect. `node/cli/rabbitmq_tools/processes.py` is the other end.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing

from node.system.local_secret import tool_socket

logger = logging.getLogger(__name__)

Handler = Callable[[], Awaitable[list[str]]]
"""Returns notes for the person who runs the tool, or raises ToolError."""


class ToolError(Exception):
    """A request has failed, and has changed nothing."""


class ToolSocket:
    def __init__(self, handlers: Mapping[str, Handler]) -> None:
        self._handlers = handlers
        self._server: asyncio.Server | None = None

    async def start(self, process: int) -> None:
        path = tool_socket(process)
        try:
            path.unlink(missing_ok=True)
            self._server = await asyncio.start_unix_server(self._answer, path)
            path.chmod(0o600)
        except OSError as error:
            logger.warning("rabbitmq-plugins and rabbitmq-upgrade cannot reach this node: %s", error)

    def close(self) -> None:
        if self._server is not None:
            self._server.close()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            try:
                request = (await reader.readline()).decode().strip()
            except ConnectionError, ValueError:
                return
            if request not in self._handlers:
                return
            try:
                notes, reason = await self._handlers[request](), ""
            except ToolError as error:
                notes, reason = [], str(error)
            if not writer.is_closing():
                writer.write(json.dumps({"notes": notes, "error": reason}).encode())
