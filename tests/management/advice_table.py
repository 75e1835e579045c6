"""How far the tests take each command that a string of the product names. Each has a row, `FILE: COMMAND`.

The best place for a new row is `@follows`, on a test in integration/advice/. That test provokes the text on a cluster
in use, and runs the printed command. Then the finding must be gone, and each flow must work. The lists here have the
rest.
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
"""Pointers to commands that only read. They can harm no flow, and end no finding."""

CHANGES = (
    "node/cli/arguments.py: context add",
    "node/cli/certs.py: certs n1 --hosts n1.example.com,10.0.0.1",
    "node/cli/commands/backup.py: backup TARGET",
    "node/cli/commands/backup.py: backup create TARGET",
    "node/cli/commands/mosquitto.py: users change",
    "node/cli/dev/command.py: dev",
    "node/cli/dev/command.py: dev",
    "node/cli/dev/command.py: dev",
    "node/cli/dev/command.py: undrain {}",
    "node/cli/dev/directory.py: dev",
    "node/config/model.py: certs",
    "node/config/model.py: replicas",
    "node/management/api/request_body.py: definitions import",
    "node/management/doctor/operations.py: backup TARGET",
    "node/runtime/rabbitmq_compat/settings.py: links add-shovel",
)
"""These commands change something, so each deserves a test that follows its text."""

RUN = (*READS, *CHANGES)
"""No test in integration/advice/ provokes these texts. Their commands run there, and each flow must work afterwards.

Either a test follows another text with the same command, or the command is in `COMPLETIONS`.
"""

COMPLETIONS = {
    "audit": ["audit"],
    "backup create TARGET": ["backup create backups"],
    "browse QUEUE --known-as ID": ["browse backlog --known-as 7"],
    "certs n1 --hosts n1.example.com,10.0.0.1": ["certs n1 --hosts n1.example.com,10.0.0.1"],
    "COMMAND --help": ["queues --help"],
    "completion bash": ["completion bash"],
    "definitions import": ["definitions export all.json", "definitions import all.json"],
    "links add-shovel": ["links add-shovel added --from-queue spare.other --to-queue spare"],
    "logs": ["logs"],
    "queues": ["queues"],
    "status --all": ["status --all"],
    "top": ["top"],
    "users change": ["users change spare --password other"],
}
"""For a command of `RUN`, the lines that a test runs. The last is that command, with what its text leaves open."""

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
    r"""node/management/alarms/legacy.py: (?P<command>(?:'[^']*'|"'"|[^'""" + '"',
    "node/protocols/mqtt/session/system_metrics.py: version {}",
)
"""These name the program, its version or a command, and recommend nothing."""
