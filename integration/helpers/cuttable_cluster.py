"""The network between the nodes, in which one node can be cut off while its clients still reach it."""

import asyncio
import contextlib
import socket
import stat
import struct
import threading
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from integration.harness import HOST, Cluster, Node

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1


class CuttableCluster(Cluster):
    """The nodes reach each other through forwarders, which hold back all bytes from and to a node that is cut off."""

    def __init__(
        self, directory: Path, *, nodes: int = 3, settings: Mapping[str, object] | None = None
    ) -> None:
        self._listeners = {f"n{i + 1}": socket.create_server((HOST, 0)) for i in range(nodes)}
        self._reachable = {name: asyncio.Event() for name in self._listeners}
        for event in self._reachable.values():
            event.set()
        self._ends: dict[int | None, list[Node]] = {}  # by the inode of the caller's socket
        super().__init__(directory, nodes=nodes, settings=settings, is_relayed=False)
        self._loop = asyncio.new_event_loop()
        self._ended = asyncio.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def cut_off(self, node: Node) -> None:
        self._loop.call_soon_threadsafe(self._cut_off, node)

    def reconnect(self, node: Node) -> None:
        self._loop.call_soon_threadsafe(self._reachable[node.name].set)

    def close(self) -> None:
        super().close()
        self._loop.call_soon_threadsafe(self._ended.set)
        self._thread.join()

    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        peers = ",".join(f"{name}={HOST}:{each.getsockname()[1]}" for name, each in self._listeners.items())
        super()._write(node, {**settings, "peers": peers})

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            for node in self.nodes:
                server = await asyncio.start_server(
                    partial(self._forward, node), sock=self._listeners[node.name]
                )
                stack.callback(server.close)
            await self._ended.wait()

    async def _forward(
        self, target: Node, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            inode = _inode(writer.get_extra_info("peername")[1], writer.get_extra_info("sockname")[1])
            cut = [node for node in self.nodes if not self._reachable[node.name].is_set()]
            ends = self._ends[inode] = [target, *[node for node in cut if inode in _sockets(node)]]
            await self._wait_reachable(ends)
            far_reader, far_writer = await asyncio.open_connection(HOST, target.cluster)
            await asyncio.gather(self._copy(reader, far_writer, ends), self._copy(far_reader, writer, ends))

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, ends: list[Node]
    ) -> None:
        with contextlib.closing(writer):
            with contextlib.suppress(OSError):
                while data := await reader.read(1 << 16):
                    await self._wait_reachable(ends)
                    writer.write(data)
                    await writer.drain()
            await self._wait_reachable(ends)

    async def _wait_reachable(self, ends: list[Node]) -> None:
        for node in ends:
            await self._reachable[node.name].wait()

    def _cut_off(self, node: Node) -> None:
        """Callers are looked up only now. To do it for each new connection takes so long that nodes redial."""
        self._reachable[node.name].clear()
        for inode in _sockets(node) & self._ends.keys():
            self._ends[inode].append(node)


def _inode(port: int, far_port: int) -> int | None:
    """Of a TCP socket, by sock_diag(7). On a busy machine, nodes would redial before /proc/net/tcp is read."""
    host, anything = socket.inet_aton(HOST), -1
    query = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, anything)
    query += struct.pack("!HH16s16s4xq", port, far_port, host, host, anything)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(query), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + query)
        kind, inode = struct.unpack_from("=4xH78xI", kernel.recv(4096))
    return inode if kind == SOCK_DIAG_BY_FAMILY else None


def _sockets(node: Node) -> set[int]:
    """Their inodes."""
    found: set[int] = set()
    if process := node.process:
        for descriptor in Path(f"/proc/{process.pid}/fd").glob("*"):
            with contextlib.suppress(OSError):
                if stat.S_ISSOCK((status := descriptor.stat()).st_mode):
                    found.add(status.st_ino)
    return found
