"""Each route that changes something leaves an audit record. A new route fails until it is listed."""

from typing import Any

from node.management.api.resource import Resource, find
from node.protocols.amqp091.wire import methods
from tests.management.api.client import ApiDriver

SHOVEL = {"value": {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}}
POLICY = {"pattern": "^p", "definition": {"max-length": 1}}
PERMISSIONS = {"configure": "", "write": "", "read": ""}
Q, S = "queues/%2F/q", "queues/%2F/s"
SCOPES = ("", "/%2F", "/%2F/s")

STEPS: tuple[tuple[str, Any, str], ...] = (
    ("PUT vhosts/v", None, "vhost created"),
    ("PUT vhosts/v", {"tracing": True}, "firehose started"),
    ("POST vhosts/v/deletion/protection", None, "parameter created"),
    ("DELETE vhosts/v/deletion/protection", None, "parameter deleted"),
    ("PUT vhost-limits/v/max-queues", {"value": 1}, "vhost_limits created"),
    ("DELETE vhost-limits/v/max-queues", None, "vhost_limits deleted"),
    ("PATCH vhost-limits/v", {"value": {"max-connections": 100}}, "vhost_limits created"),
    ("PUT users/u", {"password_hash": "", "tags": ""}, "user created"),
    ("PUT user-limits/u/max-channels", {"value": 1}, "user_limits created"),
    ("DELETE user-limits/u/max-channels", None, "user_limits deleted"),
    ("PATCH user-limits/u", {"value": {"max-connections": 100}}, "user_limits created"),
    ("PUT permissions/v/u", PERMISSIONS, "permission created"),
    ("PUT topic-permissions/v/u", PERMISSIONS | {"exchange": "a"}, "topic_permission created"),
    ("DELETE topic-permissions/v/u/a", None, "topic_permission deleted"),
    ("PUT topic-permissions/v/u", PERMISSIONS | {"exchange": "a"}, "topic_permission created"),
    ("DELETE topic-permissions/v/u", None, "topic_permission deleted"),
    ("DELETE permissions/v/u", None, "permission deleted"),
    ("DELETE users/u", None, "user deleted"),
    ("POST definitions", {"users": [{"name": "w", "password_hash": "", "tags": ""}]}, "user created"),
    ("POST users/bulk-delete", {"users": ["w"]}, "user deleted"),
    ("POST definitions/v", {"queues": [{"name": "i", "durable": True}]}, "queue created"),
    ("DELETE vhosts/v", None, "vhost deleted"),
    ("PUT policies/%2F/p", POLICY, "policy created"),
    ("DELETE policies/%2F/p", None, "policy deleted"),
    ("PUT operator-policies/%2F/p", POLICY, "operator_policy created"),
    ("DELETE operator-policies/%2F/p", None, "operator_policy deleted"),
    ("PUT global-parameters/g", {"value": 1}, "parameter created"),
    ("DELETE global-parameters/g", None, "parameter deleted"),
    ("PUT trace/rules/%2F/r", {}, "trace_rule created"),
    ("DELETE trace/rules/%2F/r", None, "trace_rule deleted"),
    ("PUT cluster-name", {"name": "c"}, "parameter created"),
    ("PUT parameters/shovel/%2F/s", SHOVEL, "parameter created"),
    ("PUT links/%2F/shovel/s/pause", None, "link paused"),
    ("DELETE links/%2F/shovel/s/pause", None, "link resumed"),
    ("POST links/%2F/shovel/s/restart", None, "link restarted"),
    ("DELETE shovels/vhost/%2F/s/restart", None, "link restarted"),
    ("DELETE shovels/vhost/%2F/s", None, "parameter deleted"),
    ("PUT parameters/shovel/%2F/s", SHOVEL, "parameter created"),
    ("DELETE parameters/shovel/%2F/s", None, "parameter deleted"),
    ("PUT exchanges/%2F/x", {"type": "direct"}, "exchange created"),
    ("PUT queues/%2F/b", {"durable": True}, "queue created"),
    ("POST bindings/%2F/e/x/q/b", {"routing_key": "k"}, "binding created"),
    ("DELETE bindings/%2F/e/x/q/b/k", None, "binding deleted"),
    ("DELETE exchanges/%2F/x", None, "exchange deleted"),
    (f"PATCH {Q}", {"arguments": {"x-retain-acked": "1h"}}, "queue changed"),
    (f"PUT {Q}/pause", None, "queue paused"),
    (f"DELETE {Q}/pause", None, "queue resumed"),
    (f"POST {Q}/messages/delete", {"all": True, "limit": 1}, "queue delete_messages"),
    (f"POST {Q}/messages/move", {"all": True, "limit": 1, "to": "b"}, "queue move_messages"),
    (
        f"POST {Q}/messages/reschedule",
        {"state": "ready", "all": True, "limit": 1, "delay_ms": 9_000},
        "queue delay_messages",
    ),
    (f"POST {Q}/replay", {"since_ms": 0}, "queue replayed"),
    (f"DELETE {Q}/replay", None, "queue replay_cancelled"),
    (f"DELETE {Q}/retained", None, "queue history_dropped"),
    (f"DELETE {Q}/contents", None, "queue purged"),
    (f"DELETE {Q}", None, "queue deleted"),
    (f"PUT {S}/readers/r", {"offset": 1}, "queue reader_changed"),
    (f"DELETE {S}/readers/r", None, "queue reader_changed"),
    *[(f"DELETE dedup-ids{of}", None, "queue dedup_ids_forgotten") for of in SCOPES],
    *[(f"DELETE stored-offsets{of}?before_ms=1", None, "queue stored_offsets_forgotten") for of in SCOPES],
    *[(f"DELETE publisher-names{of}?before_ms=1", None, "queue publisher_names_forgotten") for of in SCOPES],
    (f"POST {S}/truncate", {"before_offset": 1}, "queue truncated"),
    ("PUT stream/super-streams/%2F/o", {"partitions": 1}, "exchange created"),
    ("DELETE connections/client%200", None, "connection closed"),
    ("DELETE connections/username/guest", None, "connection closed"),
    ("POST cluster/disks/shrink", {}, "cluster shrink_begun"),
    ("POST cluster/disks/scrub", {}, "cluster scrub_begun"),
    ("POST backup", {}, "backup taken"),
    ("PUT backup/last", {"lineage": "c1/0", "time_ms": 1}, "backup created"),
    ("PUT standby/standbys/west", {"cluster_id": "c1", "instant_ms": 1}, "standby created"),
    ("DELETE standby/standbys/west", None, "standby deleted"),
    ("PUT standby/retirement", {"cluster_id": "c1", "successor": "west"}, "retirement created"),
    ("DELETE standby/retirement", None, "retirement deleted"),
)
"""A request, its body, and the kind and action of a record that it must leave."""

WITHOUT_A_STEP = {
    "it changes nothing": (
        *("POST auth/hash_password", "POST dry-run/queues/v/q/loads", "PUT dry-run/parameters/shovel/v/s"),
        *("PUT dry-run/policies/v/p", "DELETE dry-run/policies/v/p", "PATCH dry-run/queues/v/q"),
        *("PUT dry-run/users/u", "DELETE dry-run/users/u"),
        *[f"POST dry-run/queues/v/q/messages/{each}" for each in ("delete", "move", "redrive", "reschedule")],
        *("PUT dry-run/queues/v/q", "PUT dry-run/exchanges/v/x", "DELETE dry-run/queues/v/q/contents"),
        *("PUT dry-run/operator-policies/v/p", "DELETE dry-run/operator-policies/v/p"),
        *(
            "POST exchanges/v/x/route",
            "POST exchanges/v/x/tap",
            "POST mqtt/tap/v",
            "POST whoami/permissions/v",
        ),
        *("POST cluster/recovery/plan", "PUT feature-flags/f/enable", "POST rebalance/queues"),
        *("POST standby/promotion", "POST standby/rounds"),
    ),
    "it publishes or consumes, as any client does": (
        *("POST exchanges/v/x/publish", "POST mqtt/publish/v", "POST queues/v/q/get"),
        "POST queues/v/q/loads/l",
        *("POST queues/v/q/deliveries", "POST queues/v/q/deliveries/i"),
    ),
    "it reaches the trail through the same function as a step": (
        *("POST queues/v/q/messages/redrive", "DELETE federation-links/vhost/v/i/n/restart"),
        *("DELETE stream/connections/v/c", "POST queues/v/q/loads/l/end"),
    ),
    "it changes the roster, as the drain in tests/sim/scenarios/test_audit.py": (
        *("PUT cluster/members", "POST cluster/drain", "PUT cluster/members/n/drain"),
        *("DELETE cluster/members/n/drain", "PUT cluster/replicas"),
    ),
    "it needs a cluster, and its own test looks for the record": (
        *("DELETE mqtt/sessions/v/c", "DELETE mqtt/retained/v/t", "POST cluster/recovery"),
        *("POST queues/v/q/move", "DELETE queues/v/q/move", "DELETE links/v/c/n/former-sources"),
        "POST cluster/upgrade/finish",
    ),
}


def route_of(request: str) -> tuple[str, str]:
    method, path = request.split()
    found = find(path.partition("?")[0].split("/"))
    assert found is not None, request
    return method, "/".join(found[0].parts)


def test_each_route_that_changes_something_is_listed() -> None:
    routes = {
        (method, "/".join(resource.parts))
        for resource in Resource.registered
        for method in set(resource.allowed) - {"GET", "HEAD", "OPTIONS"}
    }
    listed = [step[0] for step in STEPS] + [each for group in WITHOUT_A_STEP.values() for each in group]
    assert routes == set(map(route_of, listed))


def test_each_step_leaves_its_record() -> None:
    api = ApiDriver()
    api.use_real_status()
    client, _ = api.connect(), api.connect()
    for name, arguments in (("q", {}), ("s", {"x-queue-type": "stream"})):
        client.call(
            methods.QueueDeclare(queue=name, durable=True, arguments=arguments), methods.QueueDeclareOk
        )
        client.publish(name, b"1", b"2", b"3", b"4")
    faults = []
    for request, body, expected in STEPS:
        seen = max(uid for outbox in api.core.metadata.audit.outboxes.by_stream.values() for uid in outbox)
        answer = api(*request.split(), body)
        items = [each for each in api("GET", "audit?count=5").json["items"] if int(each["id"]) > seen]
        actors = {(each["user"], each["address"], each["protocol"]) for each in items}
        made = [f"{each['kind']} {each['action']}" for each in items]
        if expected not in made or actors != {("guest", "127.0.0.1", "HTTP API")}:
            faults.append((request, answer.status, answer.body[:200], made, actors))
    assert not faults, "\n".join(map(str, faults))
