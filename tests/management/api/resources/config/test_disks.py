"""`/api/cluster/disks` has a row for each node, whatever its processes answer."""

import json

from cluster.roster import member_name
from tests.management.api.client import ApiDriver


def test_a_shrink_reaches_all_processes_of_the_named_nodes_and_no_other() -> None:
    peers, asked = [member_name("n1", 2), "starting", "silent"], []

    async def send(node: int, _query: bytes) -> list[bytes] | None:
        asked.append(node)
        return {2: [json.dumps([[1, 1, 0, 5, "done", None]]).encode()], 3: []}.get(node)

    api = ApiDriver(*peers, send=send)
    api.add_user("watcher", "monitoring")
    assert api("POST", "cluster/disks/shrink", {}, user="watcher").status == 401
    assert api("POST", "cluster/disks/shrink", {"names": ["n1", "n9"]}).status == 400
    (row,) = api("POST", "cluster/disks/shrink", {"names": ["n1"]}).json
    assert (asked, row["shrink"], row["allocated_bytes"]) == ([2], "running", 10)
    _, starting, silent = api("GET", "cluster/disks", user="watcher").json
    assert "does not answer" in starting["error"] and "does not answer" in silent["error"]


def test_a_scrub_needs_an_administrator_and_adds_up_the_processes() -> None:
    peers = [member_name("n1", 2), "starting", "silent"]

    async def send(node: int, _query: bytes) -> list[bytes] | None:
        return {2: [json.dumps([["idle", 5, 5, 1000, 9, 2, 1, "entry 7"]]).encode()], 3: []}.get(node)

    api = ApiDriver(*peers, send=send)
    api.add_user("watcher", "monitoring")
    assert api("POST", "cluster/disks/scrub", {}, user="watcher").status == 401
    assert api("POST", "cluster/disks/scrub", {"names": ["n9"]}).status == 400
    (row,) = api("POST", "cluster/disks/scrub", {"names": ["n1"]}).json
    assert (row["state"], row["ended_ms"], row["damage"]) == ("running", None, "entry 7")
    assert row["outcome"] == "damage in 2 places, 1 not repaired"
    _, starting, silent = api("GET", "cluster/disks/scrub", user="watcher").json
    assert "does not answer" in starting["error"] and "does not answer" in silent["error"]
