"""Counts the Python function calls of every thread of a process that has this folder on its PYTHONPATH.

A connection to the Unix socket BENCH_CALLS_FOLDER/PID gets the calls so far, by function, as JSON.
"""

import cProfile
import json
import os
import socket
import sys
import threading
from collections import Counter

profiles: list[cProfile.Profile] = []


def profile_this_thread(*_: object) -> None:
    profile = cProfile.Profile(subcalls=False, builtins=False)
    profiles.append(profile)
    profile.enable()


def serve(listener: socket.socket) -> None:
    while True:
        connection, _ = listener.accept()
        calls: Counter[str] = Counter()
        for profile in list(profiles):
            for entry in profile.getstats():
                if not isinstance(entry.code, str) and entry.code.co_filename != __file__:
                    calls[f"{entry.code.co_filename}:{entry.code.co_qualname}"] += entry.callcount
        with connection:
            connection.sendall(json.dumps(calls).encode())


def install() -> None:
    listener = socket.create_server(
        f"{os.environ['BENCH_CALLS_FOLDER']}/{os.getpid()}", family=socket.AF_UNIX
    )
    threading.Thread(target=serve, args=(listener,), daemon=True).start()
    if sys.version_info < (3, 12):  # from then on, one profile covers all threads
        threading.setprofile(profile_this_thread)
    profile_this_thread()


if "serve" in sys.orig_argv:  # a node, and not `warren dev`, which must have one thread only
    install()
