"""Starts nodes one at a time, and waits until they are members."""

import json

from integration.harness import HOST, READY_S_MAX, SECRET, Node, wait_for


def start(node: Node, **settings: object) -> None:
    lines = {
        "name": node.name,
        "data": str(node.home / "data"),
        "amqp": f"{HOST}:{node.amqp}",
        "http": f"{HOST}:{node.http}",
        "cluster": address(node),
        "cluster_secret": SECRET,
        "shards": 2,
        **settings,
    }
    node.file.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in lines.items()))
    node.start()


def address(node: Node) -> str:
    return f"{HOST}:{node.cluster}"


def peers(*nodes: Node) -> str:
    return ",".join(f"{node.name}={address(node)}" for node in nodes)


def wait_logged(node: Node, text: str) -> None:
    assert wait_for(lambda: text in node.log(), READY_S_MAX), node.log()


def wait_members(node: Node, expected: dict[str, int]) -> None:
    """Wait until a node knows exactly these members by name and id, and all are up."""

    def members() -> dict[str, int]:
        return {each["name"]: each["id"] if each["is_up"] else 0 for each in node.status()["members"]}

    assert wait_for(lambda: members() == expected, READY_S_MAX), f"{members()}\n{node.log()}"
