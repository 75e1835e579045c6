"""What a client declares is in the audit trail, with who it is."""

import json

from tests.contract.broker import REMOTE, USER, VHOST, Broker
from tests.contract.client import DONE


def test_queue_of_a_subscription_has_a_record_that_names_its_client(broker: Broker) -> None:
    assert broker.client(host=REMOTE).subscribe() is DONE
    metadata = broker.cores[1].metadata
    records = [
        json.loads(row.text) for each in metadata.audit.outboxes.by_stream.values() for row in each.values()
    ]
    records = [each for each in records if each["kind"] in ("queue", "exchange", "binding")]
    created = [each for each in records if each["kind"] == "queue"]
    assert [each["name"] for each in created] == [queue.name for queue in metadata.topology.queues(VHOST)]
    (session,) = broker.cores[1].frontend.sessions()
    for record in records:
        assert (record["user"], record["node"], record["protocol"]) == (USER, "n1", session.protocol)
        assert record["address"].startswith(f"{REMOTE}:")
