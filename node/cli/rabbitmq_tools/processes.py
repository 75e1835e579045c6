"""Requests to each process of the node in this container; see node/runtime/rabbitmq_compat/tool_socket.py."""

import json
import socket
from contextlib import ExitStack, suppress
from typing import NamedTuple

from node.system.local_secret import tool_socket

ANSWER_S_MAX = 60


class Answer(NamedTuple):
    notes: list[str]
    error: str


def ask_processes(request: str) -> list[Answer]:
    """The answers of the processes that have finished their start. They work on it at the same time.

    Raises:
        OSError, ValueError: one has not answered.
    """
    pattern, asked = tool_socket("*"), []
    with ExitStack() as opened:
        for path in sorted(pattern.parent.glob(pattern.name)):
            process = opened.enter_context(socket.socket(socket.AF_UNIX))
            process.settimeout(ANSWER_S_MAX)
            with suppress(ConnectionRefusedError, FileNotFoundError):
                process.connect(str(path))
                process.sendall(f"{request}\n".encode())
                asked.append(opened.enter_context(process.makefile()))
        return [Answer(**json.load(each)) for each in asked]
