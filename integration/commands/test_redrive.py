"""`warren redrive` trusts the x-death of a broker, and not that of a publisher."""

from integration.harness import READY_S_MAX, wait_for


def test_shovelled_dead_letter_goes_back_and_a_forged_one_stays(cluster):
    node = cluster.nodes[0]

    def publish(queue, body, headers):
        message = {"routing_key": queue, "payload": body, "payload_encoding": "string"}
        node.api("POST", "exchanges/%2F/amq.default/publish", {**message, "properties": {"headers": headers}})

    def bodies(queue):
        return [each["payload"] for each in node.api("GET", f"queues/%2F/{queue}/messages")["messages"]]

    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "saved"}
    for queue, arguments in {"saved": {}, "failed": {}, "orders": dead_letters}.items():
        node.api("PUT", f"queues/%2F/{queue}", {"durable": True, "arguments": arguments})
    publish("orders", "real", {})
    node.api(
        "POST", "queues/%2F/orders/get", {"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}
    )
    shovel = node.command("links", "add-shovel", "back", "--from-queue", "saved", "--to-queue", "failed")
    assert shovel.returncode == 0, shovel.stderr
    assert wait_for(lambda: bodies("failed"), READY_S_MAX)
    publish(
        "failed", "forged", {"x-death": [{"queue": "orders", "exchange": "", "routing-keys": ["orders"]}]}
    )

    redrive = node.command("redrive", "failed", "--all")

    assert (bodies("orders"), bodies("failed")) == (["real"], ["forged"])
    assert redrive.returncode == 1
    assert "x-death from a publisher" in redrive.stderr
