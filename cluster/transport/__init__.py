"""Sends envelopes between nodes over gRPC. No other package imports grpc."""

import os
from importlib.metadata import version

_OPTIONAL_ENGINE_MINORS = range(80, 86)
"""Releases 1.80 to 1.85 of grpcio. They leave the sockets to threads of an "event engine", unless a setting forbids it.
Older releases have no such threads. From 1.86 on, a server always has them, and the setting is an error on stderr."""
EVENT_ENGINE_OFF_FLAGS = "-event_engine_client,-event_engine_listener"

# grpc reads these variables once, when it is imported. So they are set before that, and an operator's values win.
# grpc logs only errors, because the connections log the rest themselves (peer_connection.py).
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")
# Without the engine, the thread that waits for completions reads the sockets itself. So a message passes through one
# thread less (ADR 12).
_major, _minor = version("grpcio").split(".")[:2]
ENGINE_CAN_BE_OFF = _major == "1" and int(_minor) in _OPTIONAL_ENGINE_MINORS
if ENGINE_CAN_BE_OFF:
    os.environ.setdefault("GRPC_EXPERIMENTS", EVENT_ENGINE_OFF_FLAGS)
EXPERIMENTS = os.environ.get("GRPC_EXPERIMENTS", "")
"""As grpc finds them. A later change of the variable has no effect."""
