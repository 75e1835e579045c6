"""Each command that a string of the product names has a row, `FILE: COMMAND`, unless it only reads.

A row belongs in `@follows`, on a test in integration/advice/. That test provokes the text on a cluster in use, and runs
the printed command. Then the finding must be gone, and each flow must work. A help text has no finding, so its test
shows that the command does what the text promises.
"""

import re

READING = {
    "audit", "backup list", "backup verify", "bindings", "browse", "completion bash", "connections", "consumers",
    "disks", "links", "logs", "mqtt retained", "mqtt sessions", "mqtt subscriptions", "nodes", "queues",
    "standby status", "status", "top", "trace", "users", "vhosts",
}  # fmt: skip
"""These commands end no finding and can do no harm, with whatever options."""

NO_ADVICE = (
    "node/app.py: {}",
    "node/cli/arguments.py: {} {}",  # the examples of --help, which tests/cli/test_help.py parses
    "node/cli/commands/debug_bundle.py: {} at {}",
    "node/cli/commands/debug_bundle.py: doctor",
    "node/cli/dev/options.py: serve",
    "node/cli/dumps/properties.py: dump wrote it: delete that field",
    "node/cli/load_generator.py: bench",
    "node/cli/main.py: {}",
    "node/cli/migrate/probe.py: migrate",
    "node/cli/selection.py: browse names it",
    "node/cli/serve.py: serve",
    "node/protocols/mqtt/session/system_metrics.py: version {}",
)
"""These name the program, its version or a command, and recommend nothing."""


def only_reads(command: str) -> bool:
    return command.endswith(" --help") or re.split(" [-A-Z]", command)[0] in READING
