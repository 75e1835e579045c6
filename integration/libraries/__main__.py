"""Play a library's scenes on another broker of this machine, and print how the result differs from Warren's."""

import argparse
import difflib
import secrets
from pathlib import Path

from integration.harness import Node
from integration.libraries.runner import LIBRARIES, declare_queues

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("library", choices=LIBRARIES)
parser.add_argument("port", help="of the library's protocol")
parser.add_argument("http_port", type=int)
options = parser.parse_args()

library = LIBRARIES[options.library]
broker = Node("other", 0, options.http_port, 0, Path())
name = f"{library.name}-{secrets.token_hex(3)}"
declare_queues(broker, name)
try:
    seen = library.play({"NAME": name, "PORTS": options.port}).splitlines()
finally:
    for queue in broker.api("GET", "queues/%2F"):
        if queue["name"].startswith(name):
            broker.api("DELETE", f"queues/%2F/{queue['name']}")
expected = [line for line in library.transcript.read_text().splitlines() if not line.startswith("tls:")]
print("\n".join(difflib.unified_diff(expected, seen, "Warren", "other", n=0, lineterm="")) or "no difference")
