"""What an operator sees of deduplication ids."""

import pytest

from node.message.properties import BasicProperties
from tests.management.api.simulated import apis_of
from tests.management.watched import Watched
from tests.sim.steps import client_of, declare


@pytest.mark.parametrize("flag", ["durable", pytest.param("exclusive", marks=pytest.mark.long)])
def test_cap_evicts_ids_before_their_window_ends(flag: str, monkeypatch: pytest.MonkeyPatch) -> None:
    watched = Watched(3)
    client, apis = client_of(watched.cluster, 1), apis_of(watched.cluster)
    declare(watched.cluster, client, "q", {"x-dedup-window": "5s", "x-dedup-max": 2}, **{flag: True})

    def publish(ids: str) -> None:
        for each in ids:
            client.amqp.publish(1, "", "q", b"m", BasicProperties(headers={"x-dedup-id": each}))
        client.flush()
        watched.run(500)

    publish("aab")
    assert not watched.alarms(1)
    publish("c")
    with watched.advice_of("dedup_window", 1) as text:
        assert "raise its x-dedup-max" in text and "warren_queue_dedup_ids_evicted_early_total" in text
        assert "'q'" not in text, "the users of other vhosts see alarms too"
        shown = apis[2]("GET", "queues/%2F/q").json["deduplication"]
        assert (shown["ids"], shown["max_ids"], shown["evicted_early"]) == (2, 2, 1)
        assert 0 < watched.cluster.cores[1].cluster_ms() - shown["oldest_at_ms"] < 5_000
        if flag == "durable":
            assert apis[1]("PATCH", "queues/%2F/q", {"arguments": {"x-dedup-max": 100}}).status < 300
        else:  # it also ends by itself
            monkeypatch.setattr("node.management.alarms.clients.EVICTION_ALARM_MS", 3_000)
    watched.run(6_000)
    assert apis[2]("GET", "queues/%2F/q").json["deduplication"]["ids"] == 0
