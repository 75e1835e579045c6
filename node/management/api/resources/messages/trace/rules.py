"""`/api/trace/rules`: follow the messages that are published with some keys, for a while."""

from contextlib import suppress
from functools import partial
from typing import Any, Final

from pydantic import Field

from node.broker.exchanges.topic_trie import split_words
from node.broker.metadata import changes
from node.broker.metadata.conditions import Kind, Subject
from node.broker.metadata.policies.parameter import TRACE_RULE_COMPONENT, trace_rule_parameter_name
from node.errors import NotFound
from node.limits import NAME_BYTES_MAX
from node.management.api import errors
from node.management.api.parsing.models import Model, Seconds, check_unicode, takes
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Created, Resource
from node.management.api.resources.messages.tap import PATTERN_WORDS_MAX
from node.management.api.responses.pagination import Listing
from node.session.tracing.rules import Rule, stored_rules

RULES_MAX: Final = 16
"""In a vhost. Its publishers pay for matching them."""
DURATION_S_MAX: Final = 24 * 3600


class RuleBody(Model):
    exchange: str | None = Field(None, description='By default all. The default exchange is "".')
    routing_key: str = Field("#", description="A pattern, as in a binding to a topic exchange.")
    seconds: Seconds = Field(600, description="The rule ends after so long, at most a day.")


class TraceRules(Resource, path="trace/rules", read_tag=Tag.POLICYMAKER):
    """The rules that choose messages for a timeline."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List those that have not ended, in all virtual hosts that the caller can access."""
        rules = [rule for rule in _active_rules(request).values() if request.may_enter(rule.vhost)]
        return Listing(rules, Rule._asdict, lambda rule: (rule.vhost, rule.name))


class TraceRule(
    Resource, path="trace/rules/{vhost}/{name}", read_tag=Tag.POLICYMAKER, write_tag=Tag.POLICYMAKER
):
    """One such rule."""

    def subject(self, request: ApiRequest) -> Subject:
        return Subject(Kind.TRACE_RULE, request.vhost, request["name"])

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get it, unless it has ended."""
        key = trace_rule_parameter_name(request.vhost, request["name"])
        return errors.found_or_404(_active_rules(request).get(key))._asdict()

    @takes(RuleBody)
    async def put(self, request: ApiRequest) -> Created | None:
        """Add it, or replace it and its end."""
        vhost, name, body = request.vhost, request["name"], request.body(RuleBody)
        _check(name, body)
        key, running = trace_rule_parameter_name(vhost, name), _active_rules(request)
        if key not in running and sum([rule.vhost == vhost for rule in running.values()]) >= RULES_MAX:
            raise errors.bad_request(f"a vhost may have {RULES_MAX} trace rules: end one first")
        until_ms = request.view.cluster_ms() + 1000 * body.seconds
        rule = Rule(vhost, name, body.exchange, body.routing_key, until_ms, request.caller.name)
        for ended, old in stored_rules(request.metadata).items():
            if ended not in running and ended != key:
                with suppress(NotFound):  # another request has removed it
                    await _clear(request, ended, old)
        await request.change(
            f"trace rule {name!r} in vhost {vhost!r}: set for {body.seconds} s",
            partial(
                changes.set_parameter,
                vhost="",
                component=TRACE_RULE_COMPONENT,
                name=key,
                value=rule._asdict(),
            ),
        )
        return None if key in running else Created()

    async def delete(self, request: ApiRequest) -> None:
        """End it now. The timelines that it has begun go on."""
        key = trace_rule_parameter_name(request.vhost, request["name"])
        await _clear(request, key, errors.found_or_404(_active_rules(request).get(key)))


async def _clear(request: ApiRequest, key: str, rule: Rule) -> None:
    await request.change(
        f"trace rule {rule.name!r} in vhost {rule.vhost!r}: ended",
        partial(changes.clear_parameter, vhost="", component=TRACE_RULE_COMPONENT, name=key),
    )


def _check(name: str, body: RuleBody) -> None:
    texts = {"name": name, "exchange": body.exchange or "", "routing_key": body.routing_key}
    for field, text in texts.items():
        if len(check_unicode(field, text)) > NAME_BYTES_MAX:
            raise errors.bad_request(f"{field} may have {NAME_BYTES_MAX} bytes")
    if len(split_words(body.routing_key)) > PATTERN_WORDS_MAX:
        raise errors.bad_request(f"routing_key may have {PATTERN_WORDS_MAX} words")
    if not 0 < body.seconds <= DURATION_S_MAX:
        raise errors.bad_request(f"seconds must be 1 to {DURATION_S_MAX}")


def _active_rules(request: ApiRequest) -> dict[str, Rule]:
    now_ms = request.view.cluster_ms()
    return {key: rule for key, rule in stored_rules(request.metadata).items() if rule.until_ms > now_ms}
