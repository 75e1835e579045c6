"""What an operator sees of unique jobs."""

from tests.management.api.simulated import apis_of
from tests.management.watched import Watched
from tests.sim.scenarios.test_partitions import client_of, declare
from tests.sim.scenarios.test_unique_jobs import submit


def test_a_backlog_gets_its_ids_when_deduplication_is_switched_on() -> None:
    watched = Watched(3)
    client, api = client_of(watched.cluster, 1), apis_of(watched.cluster)[2]
    declare(watched.cluster, client, "q", durable=True)
    for is_on, jobs, expected in ((False, "aab", (3, None)), (True, "abc", (4, 4)), (False, "a", (5, None))):
        assert api("PATCH", "queues/%2F/q", {"arguments": {"x-message-deduplication": is_on}}).status < 300
        watched.run(1_000)
        for job in jobs:
            submit(client, "q", job)
        client.flush()
        watched.run(1_000)
        shown = api("GET", "queues/%2F/q").json
        assert (shown["messages"], shown.get("unique_ids")) == expected
