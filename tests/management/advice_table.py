"""How far the tests take each command that a string of the product names. Each has a row, `FILE: COMMAND`.

The best place for a new row is `@follows`, on a test in integration/advice/. That test provokes the text on a cluster
in use, and runs the printed command. Then the finding must be gone, and each flow must work. A help text has no
finding, so its test shows that the command does what the text promises. The lists here have the rest.
"""

READS = (
    "cluster/backup/cut.py: status",
    "node/backup/take.py: backup list",
    "node/cli/commands/audit.py: status",
    "node/cli/commands/backup.py: backup list TARGET",
    "node/cli/commands/completion.py: completion bash",
    "node/cli/commands/disks.py: disks",
    "node/cli/commands/links.py: links",
    "node/cli/commands/logs.py: logs",
    "node/cli/commands/logs.py: logs",
    "node/cli/commands/members.py: nodes",
    "node/cli/commands/message_ops.py: status",
    "node/cli/commands/queues.py: audit",
    "node/cli/commands/queues.py: logs",
    "node/cli/commands/queues.py: nodes",
    "node/cli/commands/standby.py: standby status",
    "node/cli/commands/standby.py: standby status",
    "node/cli/main.py: COMMAND --help",
    "node/cli/migrate/migration.py: links",
    "node/cli/queue_summary.py: status",
    "node/cli/status_attention.py: consumers",
    "node/cli/status_attention.py: trace",
    "node/cli/status_attention.py: trace",
    "node/cli/status_summary.py: queues",
    "node/links/manager.py: status",
    "node/management/alarms/links.py: links",
    "node/management/api/resources/messages/trace/wording.py: browse QUEUE --known-as ID",
    "node/management/api/resources/mqtt/paging.py: status",
    "node/management/http/page.py: status",
    "node/management/http/page.py: top",
    "node/management/memory_holders.py: status --all",
    "node/management/metrics/core.py: nodes",
    "node/management/partial_results.py: status",
    "node/management/queue_moves.py: status",
    "node/management/recovery.py: status",
    "node/management/waiting_letters.py: status",
    "node/runtime/standby/promotion.py: standby status",
)
"""Pointers to commands that only read. They end no finding, so no test in integration/advice/ provokes these texts.

Their commands run there, and each flow must work afterwards. Either a test follows another text with the same command,
or the command is in `COMPLETIONS`.
"""

COMPLETIONS = {
    "audit": "audit",
    "browse QUEUE --known-as ID": "browse backlog --known-as 7",
    "COMMAND --help": "queues --help",
    "completion bash": "completion bash",
    "consumers": "consumers",
    "logs": "logs",
    "queues": "queues",
    "status --all": "status --all",
    "top": "top",
    "trace": "trace",
}
"""For a command of `READS`, the line that a test runs: that command, with what its text leaves open."""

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
