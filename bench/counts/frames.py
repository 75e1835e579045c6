"""Counts the HTTP/2 frames on the ports between the nodes, from the packets on the loopback interface.

The kernel keeps the packets until the capture ends, so it hardly disturbs the nodes. It needs CAP_NET_RAW.
"""

import ctypes
import socket
import struct
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from bench.clusters import ClusterError

ETH_P_IP = 0x0800
SO_ATTACH_FILTER = 26
SO_RCVBUFFORCE = 33
SOL_PACKET = 263
PACKET_STATISTICS = 6
BUFFER_BYTES = 256 << 20
PACKET_BYTES_MAX = 1 << 17
FRAME_HEADER_BYTES = 9
DATA = 0
LAST_FRAME_TYPE = 9


class Capture:
    """The TCP packets from and to consecutive ports, from now until `finish`."""

    def __init__(self, ports: Sequence[int]) -> None:
        try:
            # With protocol 0 it receives nothing until it is bound, and by then it has its filter.
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)
        except PermissionError:
            raise ClusterError("counting frames needs CAP_NET_RAW: run as root") from None
        self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)
        self._set_filter(_port_filter(ports[0], ports[-1]))
        self._socket.bind(("lo", ETH_P_IP))
        self._socket.setblocking(False)

    def _set_filter(self, program: list[tuple[int, int, int, int]]) -> None:
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in program))
        argument = struct.pack("HP", len(program), ctypes.addressof(code))
        self._socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, argument)

    def finish(self) -> Counter[str]:
        with self._socket:
            self._set_filter([(0x06, 0, 0, 0)])  # drop all that follows
            _, dropped = struct.unpack("II", self._socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
            if dropped:
                raise ClusterError(f"the capture has lost {dropped} packets")
            return count_frames(self._packets())

    def _packets(self) -> Iterator[bytes]:
        while True:
            try:
                yield self._socket.recv(PACKET_BYTES_MAX)
            except BlockingIOError:
                return


def _port_filter(first: int, last: int) -> list[tuple[int, int, int, int]]:
    """Classic BPF: operation, instructions to skip if true and if false, operand."""
    return [
        (0x30, 0, 0, 9),  # load the protocol
        (0x15, 0, 8, socket.IPPROTO_TCP),
        (0xB1, 0, 0, 0),  # find the TCP header
        (0x48, 0, 0, 0),  # load the source port
        (0x35, 0, 1, first),
        (0x25, 0, 3, last),
        (0x48, 0, 0, 2),  # load the destination port
        (0x35, 0, 2, first),
        (0x25, 1, 0, last),
        (0x06, 0, 0, PACKET_BYTES_MAX),  # accept
        (0x06, 0, 0, 0),  # drop
    ]


def count_frames(packets: Iterable[bytes]) -> Counter[str]:
    """Count `segments` with a payload, their `bytes`, `frames` and `data_frames` in IPv4 packets.

    The first segment of each connection must begin with a frame, as it does while writes are small.
    """
    flows: dict[bytes, dict[int, bytes]] = {}
    for packet in packets:
        tcp = packet[4 * (packet[0] & 15) :]
        if payload := tcp[4 * (tcp[12] >> 4) :]:
            # By sequence number, so that a retransmission counts once.
            flows.setdefault(tcp[:4], {}).setdefault(int.from_bytes(tcp[4:8]), payload)
    counts: Counter[str] = Counter(segments=0, bytes=0, frames=0, data_frames=0)
    for segments in flows.values():
        stream = b"".join(segments.values()).removeprefix(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        types = list(_frame_types(stream))
        counts.update(
            segments=len(segments), bytes=len(stream), frames=len(types), data_frames=types.count(DATA)
        )
    return counts


def _frame_types(stream: bytes) -> Iterator[int]:
    at = 0
    while at + FRAME_HEADER_BYTES <= len(stream):
        if stream[at + 3] > LAST_FRAME_TYPE:
            raise ClusterError("the traffic between the nodes is not plain HTTP/2")
        yield stream[at + 3]
        at += FRAME_HEADER_BYTES + int.from_bytes(stream[at : at + 3])
