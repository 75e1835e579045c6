"""Words for what the API says of a queue's settings."""

from node.cli.output import Item


def describe_ignored_arguments(queue: Item) -> list[str]:
    """A sentence for each argument of a queue that does nothing. Nodes before release 1.2 name none."""
    return [
        f"the argument {each['name']} has no effect: {each['reason']}"
        for each in queue.get("ignored_arguments", ())
    ]
