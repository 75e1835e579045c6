"""What the supervisor and a process tell each other: the orders at its start, and then reports in both directions."""

import contextlib
import json
import os
import pickle
import socket
from dataclasses import asdict, dataclass

from node import __version__
from node.config.memory_file import create_memory_file
from node.config.settings import Config
from node.storage.data_directory import StartupError

ORDERS_FD_VARIABLE = "_WARREN_ORDERS"
"""Marks a supervised process, and names the descriptor of its orders. Both outlive an exec."""
MESSAGE_BYTES_MAX = 64 << 10
REASON_CHARACTERS_MAX = 250
"""So that the reports of all processes fit into a message."""


@dataclass(slots=True, frozen=True)
class Orders:
    """Args:
    config: of the node, as the supervisor has read it. Files may have changed by the time a process restarts.
    process: counted from 1.
    channel, lock: the inherited descriptors of its socket, and of the lock on the node's directory.
    inbox, inboxes: those from which it takes the offers of clients, and into which it puts them, by process.
    presence: that of the file which tells whether the first process runs; see presence.py.
    """

    config: Config
    process: int
    channel: int
    lock: int
    inbox: int
    inboxes: dict[int, int]
    presence: int

    def write(self) -> int:
        """Returns the descriptor of a file in memory, which only a process that inherits it can open."""
        file = create_memory_file("warren-orders")
        os.write(file, __version__.encode() + b"\n" + pickle.dumps(self))
        return file


def read_start_orders() -> Orders | None:
    """None unless a supervisor has started this process. Raises StartupError."""
    if ORDERS_FD_VARIABLE not in os.environ:
        return None
    file = int(os.environ[ORDERS_FD_VARIABLE])
    version, _, pickled = os.pread(file, os.fstat(file).st_size, 0).partition(b"\n")
    if version.decode() != __version__:
        raise StartupError(f"Warren {__version__} was installed while this node ran: start the node again")
    orders: Orders = pickle.loads(pickled)  # noqa: S301 - written by the parent of this process
    return orders


@dataclass(slots=True, frozen=True)
class Report:
    """Args:
    unready_reason: phrased to follow the name of the process; None while it accepts clients.
    is_running: it is past its start, which may block it for long, and so reports every second.
    may_admit: it is an active member, and further processes can join through it.
    is_done: it stops, and its clients need the other processes no more.
    """

    unready_reason: str | None = "is starting"
    is_running: bool = False
    may_admit: bool = False
    is_done: bool = False
    connections: int = 0
    channels: int = 0


Reports = dict[int, Report]
"""By process."""


def make_channel() -> tuple[socket.socket, socket.socket]:
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)


def send(channel: socket.socket, reports: Reports) -> None:
    """Each message replaces the one before, and is repeated. So one that finds no room may be dropped."""
    with contextlib.suppress(BlockingIOError, ConnectionError):
        channel.send(json.dumps({process: asdict(each) for process, each in reports.items()}).encode())


def receive(channel: socket.socket) -> Reports | None:
    """The newest message; None if there is none."""
    newest = b""
    with contextlib.suppress(BlockingIOError, ConnectionError):
        while message := channel.recv(MESSAGE_BYTES_MAX):
            newest = message
    return {int(process): Report(**each) for process, each in json.loads(newest).items()} if newest else None
