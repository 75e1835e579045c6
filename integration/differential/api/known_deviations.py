"""Differences on purpose: each rule recognises one and names its row in DEVIATIONS.md."""

from collections.abc import Callable
from typing import Any

from integration.differential.api.requests import Request
from integration.differential.api.responses import ABSENT, Answer, Mismatch

Rule = Callable[[Request, Answer, Answer], bool]
"""Whether a difference is this one, from the request and the answers of RabbitMQ and Warren."""
FieldRule = Callable[[Request, Mismatch], bool]
"""The same for one place in the bodies of two answers that have the same status."""


def _both_refuse(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    is_clear = not request.is_spoilt and "/none" not in request.path
    return (
        rabbitmq.is_refusal
        and warren.is_refusal
        and not (is_clear and 401 not in (rabbitmq.status, warren.status))
    )


def _wrong_value(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    return request.is_spoilt and 400 in (rabbitmq.status, warren.status)


def _bindings_of_nothing(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    return (
        request.method == "GET"
        and "bindings" in request.path
        and rabbitmq.status == 200
        and warren.is_refusal
    )


def _limits_of_others(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    return request.path.startswith("user-limits/") and (rabbitmq.status, warren.status) == (200, 401)


def _absent(_: Request, rabbitmq: Answer, warren: Answer) -> bool:
    return (rabbitmq.status, warren.status) == (400, 404)


def _has_null(value: Any) -> bool:
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return value is None or any(map(_has_null, inner))


def _void(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    tables = [(request.body or {}).get(name, {}) for name in ("arguments", "properties")]
    return rabbitmq.status == 400 and warren.is_done and _has_null(tables)


def _statuses(end: str, *statuses: int) -> Rule:
    """The path, or its first part, ends so; RabbitMQ and Warren answer with these statuses."""
    return lambda request, rabbitmq, warren: (
        (rabbitmq.status, warren.status) == statuses
        and (request.path.endswith(end) or request.path.startswith(f"{end}/"))
    )


def _no_connection(request: Request, rabbitmq: Answer, warren: Answer) -> bool:
    """RabbitMQ opens a connection for the request, and says 400 or 401 if a limit forbids one."""
    return request.path.endswith(("/get", "/publish")) and rabbitmq.status in (400, 401) and warren.is_done


def _only_rabbitmq_has(*ends: str) -> FieldRule:
    return lambda _, found: found.path.endswith(ends) and found.warren is ABSENT


def _late_policy(_: Request, found: Mismatch) -> bool:
    return bool({"policy", "operator_policy", "effective_policy_definition"} & {*found.path.split(".")})


def _about_the_vhost(request: Request, found: Mismatch) -> bool:
    members = (".vhosts.metadata", ".metadata", ".description", ".limits")
    return request.path.startswith("definitions") and found.path in members and found.warren is ABSENT


def _bytes_in_definitions(request: Request, found: Mismatch) -> bool:
    return request.path.startswith("definitions") and f"{found.rabbitmq}".startswith("Not UTF-8")


def _void_or_decimal(_: Request, found: Mismatch) -> bool:
    return (found.rabbitmq, found.warren) in (("undefined", None), (2.15, [2, 150]))


def _cleared_limits(request: Request, found: Mismatch) -> bool:
    is_listed = request.path.startswith("vhost-limits") and found.warren == []
    return is_listed and all(not each["value"] for each in found.rabbitmq)


RULES: list[tuple[Rule, str]] = [
    (lambda _, rabbitmq, __: rabbitmq.status >= 500, "some HTTP requests are 500"),
    (_both_refuse, "of several things that are wrong with an HTTP request"),
    (_void, "`null` in arguments or headers"),
    (_wrong_value, "a value of a wrong type in an HTTP request"),
    (_bindings_of_nothing, "the bindings of a queue or an exchange that is not there"),
    (lambda request, _, warren: "/max-x" in request.path and warren.status == 400, "any name is a limit"),
    (_absent, "some things that are absent are 400 over HTTP"),
    (_statuses("publish", 404, 400), "a publish to an absent exchange"),
    (_limits_of_others, "the limits of each user"),
    (_statuses("topic-permissions", 204, 201), "a second topic permission"),
    (_no_connection, "limits of connections hold for the HTTP API"),
    (lambda _, rabbitmq, __: rabbitmq.location.startswith(".."), "the `Location` of a binding"),
]
FIELD_RULES: list[tuple[FieldRule, str]] = [
    (
        lambda request, found: request.path.endswith("/publish") and found.path == ".queues",
        "the answer to a publish over HTTP",
    ),
    (_only_rabbitmq_has(".arguments.x-queue-type"), "`x-queue-type` is added"),
    (_late_policy, "a policy shows in a queue's fields"),
    (_about_the_vhost, "an export repeats a virtual host's description"),
    (_bytes_in_definitions, "definitions show bytes that are not UTF-8"),
    (_void_or_decimal, "the HTTP API shows void"),
    (lambda _, found: found == (".properties", [], {}), "a message without properties"),
    (
        lambda request, found: request.follows_look and found == (".redelivered", True, False),
        "a get with `ack_requeue_true`",
    ),
    (_cleared_limits, "the limits of a virtual host are also a parameter"),
]
INTEGERS = "whole numbers in JSON become"
"""The row for a message that was published over HTTP, and comes over AMQP with integers of another width."""


def explain(request: Request, rabbitmq: Answer, warren: Answer) -> str | None:
    """The row that documents this difference; None if there is none."""
    for rule, row in RULES:
        if rule(request, rabbitmq, warren):
            return row
    return None


def explain_field(request: Request, mismatch: Mismatch) -> str | None:
    """The row that documents this difference in a body; None if there is none."""
    return next((row for rule, row in FIELD_RULES if rule(request, mismatch)), None)
