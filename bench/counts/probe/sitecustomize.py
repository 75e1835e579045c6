"""Counts the Python function calls of every thread of a process that has this folder on its PYTHONPATH.

A connection to the Unix socket BENCH_CALLS_FOLDER/PID gets the calls so far, by function, as JSON. With
BENCH_PROBE=envelopes nothing is profiled, and it gets the envelopes that were sent since the first connection.
"""

import cProfile
import functools
import json
import os
import socket
import sys
import threading
from collections import Counter
from collections.abc import Callable

profiles: list[cProfile.Profile] = []


def profile_this_thread(*_: object) -> None:
    profile = cProfile.Profile(subcalls=False, builtins=False)
    profiles.append(profile)
    profile.enable()


def calls() -> Counter[str]:
    counts: Counter[str] = Counter()
    for profile in list(profiles):
        for entry in profile.getstats():
            if not isinstance(entry.code, str) and entry.code.co_filename != __file__:
                counts[f"{entry.code.co_filename}:{entry.code.co_qualname}"] += entry.callcount
    return counts


@functools.cache
def envelopes() -> Counter[str]:
    """The first call begins to count."""
    counts: Counter[str] = Counter(envelopes=0)
    link = sys.modules["cluster.transport.peer_connection"].PeerConnection
    send = link.send

    def counting_send(*arguments: object) -> object:
        counts["envelopes"] += 1
        return send(*arguments)

    link.send = counting_send
    return counts


def serve(listener: socket.socket, count: Callable[[], Counter[str]]) -> None:
    while True:
        with listener.accept()[0] as connection:
            connection.sendall(json.dumps(count()).encode())


def install() -> None:
    listener = socket.create_server(
        f"{os.environ['BENCH_CALLS_FOLDER']}/{os.getpid()}", family=socket.AF_UNIX
    )
    count = envelopes if os.environ["BENCH_PROBE"] == "envelopes" else calls
    threading.Thread(target=serve, args=(listener, count), daemon=True).start()
    if count is envelopes:
        return
    profile_this_thread()


if "serve" in sys.orig_argv:  # a node, and not `warren dev`, which must have one thread only
    install()
