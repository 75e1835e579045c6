"""The meters count what really happens."""

import os
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

import pytest

from bench.clusters import ClusterError
from bench.counts import meters
from bench.counts.frames import Capture, count_frames
from bench.counts.measure import IDLE, RATE, per_message

PING = 6


def frame(kind: int, size: int) -> bytes:
    return size.to_bytes(3) + bytes([kind]) + bytes(5 + size)


def packet(sequence: int, payload: bytes, port: int = 1) -> bytes:
    return b"\x45" + bytes(19) + struct.pack("!HHIIB7x", port, 2, sequence, 0, 5 << 4) + payload


def test_frames_are_counted_across_segments_and_a_retransmission_once() -> None:
    stream = frame(0, 100) + frame(PING, 8) + frame(0, 1)
    first = packet(0, stream[:50])
    packets = [first, packet(0, frame(PING, 8), port=3), first, packet(50, b""), packet(50, stream[50:])]
    assert count_frames(packets) == {"segments": 3, "frames": 4, "data_frames": 2, "bytes": len(stream) + 17}


def test_other_traffic_is_not_taken_for_frames() -> None:
    with pytest.raises(ClusterError, match="not plain HTTP/2"):
        count_frames([packet(0, b"GET / HTTP/1.1\r\n")])


def test_a_capture_sees_both_directions_of_its_port_once_and_no_other_port() -> None:
    with socket.create_server(("127.0.0.1", 0)) as watched, socket.create_server(("127.0.0.1", 0)) as other:
        try:
            capture = Capture([watched.getsockname()[1]])
        except ClusterError as error:
            pytest.skip(str(error))
        for server in (watched, other):
            with socket.create_connection(server.getsockname()) as client, server.accept()[0] as peer:
                client.sendall(frame(0, 10))
                peer.sendall(frame(PING, 8))
                assert peer.recv(100) and client.recv(100)
        assert capture.finish() == {"segments": 2, "frames": 2, "data_frames": 1, "bytes": 36}


def test_each_sleep_is_a_wakeup() -> None:
    before = meters.wakeups([os.getpid()])
    for _ in range(20):
        time.sleep(0.002)
    assert (meters.wakeups([os.getpid()]) - before).total() >= 10


def test_the_probe_counts_the_calls_of_every_thread(tmp_path_factory: pytest.TempPathFactory) -> None:
    folder: Path = tmp_path_factory.mktemp("p")
    program = (
        "import threading\n"
        "def f(): pass\n"
        "thread = threading.Thread(target=lambda: [f() for _ in range(30)])\n"
        "thread.start(); thread.join(); f(); print(flush=True); input()"
    )
    environment = os.environ | meters.probe_environment(folder)
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [sys.executable, "-c", program, "serve"], stdin=pipe, stdout=pipe, env=environment
    ) as node:
        assert node.stdout is not None
        node.stdout.readline()
        _, calls = meters._calls(folder, node.pid)
        node.communicate(b"\n")
    assert calls["<string>:f"] == 31


def test_the_idle_cost_is_kept_apart() -> None:
    assert per_message({"wakeups": 400 + 7 * RATE}, idle={"wakeups": 400}) == {
        "wakeups": 7,
        f"{IDLE}wakeups": 400,
    }
