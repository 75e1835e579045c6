"""The state of an upgrade in words, for `warren upgrade` and `warren status`."""

from node.cli.output import Item

FINISHED_TEXT = "The upgrade has ended: all rules of this release are in force, and no node can go back."


def is_under_way(status: Item) -> bool:
    """For an answer of `/status`. A new cluster also waits for its nodes, but that is no upgrade to its operator."""
    upgrade = status.get("upgrade")  # None: the node is no member yet
    return bool(upgrade and (upgrade["held_by"] or upgrade["older"]))


def describe_upgrade(upgrade: Item) -> list[str]:
    """Sentences, and then the cures as a list."""
    if upgrade["state"] == "finished":
        return [FINISHED_TEXT]
    names = {key: ", ".join(upgrade[key]) for key in ("held_by", "not_held_by", "older", "down")}
    if upgrade["held_by"]:
        lines = [
            f"The upgrade is held open by {names['held_by']}, so each node can go back to the last release.",
            "To end it for good, run `warren upgrade finish`.",
        ]
    else:
        lines = ["The upgrade is not held open: it ends for good once all nodes are up with this release."]
    if upgrade["not_held_by"]:
        lines.append(
            f"Set hold_upgrade on {names['not_held_by']} too: the upgrade ends by itself when no member holds it."
        )
    if upgrade["older"]:
        lines.append(f"The last release runs on {names['older']}.")
    if upgrade["down"]:
        lines.append(f"It cannot end without {names['down']}.")
    return [*lines, "These cures wait for its end:", *[f"- {cure}" for cure in upgrade["cures"]]]
