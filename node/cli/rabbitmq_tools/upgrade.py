"""`rabbitmq-upgrade drain` and `revive`. Its checks are in deploy/docker/bin/rabbitmqctl."""

from node.cli.output import print_line
from node.cli.rabbitmq_tools.api import EXIT_UNAVAILABLE, EXIT_USAGE, Failure, split_options, warn
from node.cli.rabbitmq_tools.ctl import SHORT_OPTIONS, SWITCHES
from node.cli.rabbitmq_tools.processes import ask_processes

OUTCOMES = {
    "drain": "The node is in maintenance: it takes no clients, and stays a member of its cluster",
    "revive": "The node is out of maintenance",
}


def run(arguments: list[str]) -> None:
    words, options = split_options(arguments, short=SHORT_OPTIONS, switches=SWITCHES)
    command = " ".join(words)
    if command not in OUTCOMES:
        raise Failure(f"this is Warren, and it has no command '{command}': use drain or revive", EXIT_USAGE)
    try:
        answers = ask_processes(command)
    except PermissionError:
        raise Failure("run this as root or as the node's user", EXIT_UNAVAILABLE) from None
    except (OSError, ValueError) as error:
        raise Failure(f"the node did not answer ({error}): see its log", EXIT_UNAVAILABLE) from None
    if not answers:
        raise Failure("no node has finished its start in this container", EXIT_UNAVAILABLE)
    for note in dict.fromkeys(note for answer in answers for note in answer.notes):
        warn(f"rabbitmq-upgrade: {note}")
    if not options.keys() & {"quiet", "silent"}:
        print_line(OUTCOMES[command])
