"""Puts the answer of `GET /api/standby` into words, for `warren standby`, `warren status` and `warren dev`."""

from node.cli.output import Item, format_count
from node.cli.times import format_local_time, format_span
from node.command_line import warren_command
from node.units import format_size


def role_line(site: Item) -> str:
    """What the cluster is, in one line."""
    if site["role"] == "standby":
        return f"standby of {site['following']['primary']}, {describe_copy(site['following'])}"
    if site["role"] == "retired":
        retirement = site["retirement"]
        return f"retired for {retirement['successor']} since {format_local_time(retirement['since_ms'])}"
    if not site["standbys"]:
        return "primary without a standby"
    ages = ", ".join(f"{each['name']} is {format_age(each['age_ms'])} behind" for each in site["standbys"])
    return f"primary with {format_count(len(site['standbys']), 'standby')}: {ages}"


def describe_copy(following: Item) -> str:
    if following["state"] == "unknown":
        return f"whose node {following['node']} does not answer"
    if following["instant_ms"] is not None:
        return f"with a copy of {format_copy_time(following)}"
    if following["copied_bytes"]:
        return f"with {format_size(following['copied_bytes'])} of its first copy"
    return "without a copy yet"


def problems(site: Item) -> list[str]:
    """Why a switch would not go well now. Empty if a standby follows closely."""
    if site["role"] == "standby":
        return _problems_of_standby(site["following"])
    if site["role"] == "retired":
        return [advice_for_retired(site["retirement"])]
    if not site["standbys"]:
        return ["no standby follows this cluster"]
    return [
        f"{each['name']} is too far behind: run `warren standby status` there, "
        f"or `{warren_command('standby forget', each['name'])}` here if it is gone for good"
        for each in site["standbys"]
        if each["is_too_old"]
    ]


def _problems_of_standby(following: Item) -> list[str]:
    """One failed round is no problem while the copy is young."""
    if following["state"] == "unknown":
        return [f"start {following['node']}, which holds the copy"]
    if following["state"] == "stopped":
        return ["it has stopped following"]
    if following["instant_ms"] is None:
        return ["it cannot be promoted before its first copy is whole"]
    return ["its copy is too old"] if following["is_too_old"] else []


def advice_for_retired(retirement: Item) -> str:
    if retirement["is_forced"]:
        return (
            "it serves no client, and may have messages that its successor lacks: "
            "back it up, empty its data directories, and start it with standby_of"
        )
    return (
        "it serves no client, and follows its successor once standby_of names that; "
        "if the switch was abandoned, run `warren standby unretire`"
    )


def format_copy_time(copy: Item) -> str:
    return f"{format_local_time(copy['instant_ms'])} ({format_age(copy['age_ms'])} old)"


def format_age(age_ms: int) -> str:
    return f"{age_ms / 1000:.1f} s" if age_ms < 10_000 else format_span(age_ms // 1000)
