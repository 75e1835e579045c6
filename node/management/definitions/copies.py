"""Keeps the links of a virtual host that is copied from working on the messages of the original.

A URI has no form for "this virtual host" that RabbitMQ or an earlier release would read alike: it names the virtual
host. So an import into another one puts its name in place of the original's.
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import FEDERATION_KEYS
from node.links.amqp10.login import validated_uri
from node.links.federation.upstreams import Upstream
from node.links.kinds import KINDS
from node.links.mqtt.settings import BridgeSettings
from node.links.quantities import normalize_parameter
from node.links.shovel.settings import AMQP10, ShovelSettings
from node.links.uri import Uri, parse_uri, with_vhost
from node.management.consequences import Consequence, Effect
from node.management.definitions.files import BUFFER_TEXT, ORIGINAL_VHOST_FIELD, PAUSED_FIELD
from node.management.definitions.plan import ImportPlan, Remark
from node.management.definitions.section import Entity
from node.message.republish import SHOVEL_QUEUE_NAME
from node.system.cooperative import filter_cooperatively, yield_if_due

_VERSION_FIELDS: Final = ("rabbit_version", "rabbitmq_version")
_SHARED_SOURCE_TEXT: Final = "it is paused, because it would take the messages of the original's link at {}"
_UNKNOWN_ORIGIN_TEXT: Final = (
    "it is paused, because it works in the virtual host {0!r}, and the file does not say whether it comes from there: "
    f"if so, set {ORIGINAL_VHOST_FIELD} in the file, and import it again before you resume the link"
)


class VhostCopy:
    """An import of `definitions` into `vhost`. Malformed parts stay, for the plan to reject."""

    def __init__(self, metadata: MetadataMachine, definitions: dict[str, Any], vhost: str) -> None:
        self._metadata, self._definitions, self._vhost = metadata, definitions, vhost
        self._is_export = any(name in definitions for name in _VERSION_FIELDS)
        self._pause_reasons: dict[tuple[str, str], str] = {}  # by component and name
        self._left_out: list[Remark] = []

    async def adapt(self) -> None:
        """Replaces the lists of queues and parameters."""
        if isinstance(queues := self._definitions.get("queues"), list):
            self._definitions["queues"] = await filter_cooperatively(self._keeps_queue, queues)
        if isinstance(parameters := self._definitions.get("parameters"), list):
            self._definitions["parameters"] = adapted = []
            for each in parameters:
                adapted.append(self._adapt_link(each) if _is_link(each) else each)
                await yield_if_due()

    async def explain(self, plan: ImportPlan) -> None:
        """Add what `adapt` has done to the plan. A link that the import does not change is not paused either."""
        plan.left_out += self._left_out
        for step in await filter_cooperatively(lambda each: "component" in each.entity, plan.steps):
            component, name = step.entity["component"], step.entity["name"]
            if reason := self._pause_reasons.get((component, name)):
                plan.outcome.warnings.append(
                    Consequence(component, self._vhost, name, Effect.PAUSES_LINK, reason)
                )

    def _origin_of(self, entity: Entity) -> str | None:
        """The definitions of a whole cluster name it in each entity."""
        origin = entity.get("vhost") or self._definitions.get(ORIGINAL_VHOST_FIELD)
        return origin if isinstance(origin, str) else None

    def _keeps_queue(self, queue: Any) -> bool:
        if not (isinstance(queue, dict) and self._is_export and _is_buffer(queue)):
            return True
        if self._origin_of(queue) == self._vhost or self._metadata.topology.queue(self._vhost, queue["name"]):
            return True
        self._left_out.append(
            Remark({"kind": "queue", "vhost": self._vhost, "name": queue["name"]}, BUFFER_TEXT)
        )
        return False

    def _adapt_link(self, link: Entity) -> Entity:
        origin = self._origin_of(link)
        if origin == self._vhost or (origin is None and not self._is_export):
            return link
        if origin is None:
            origin = next(filter(lambda each: self._has_link(each, link), self._other_vhosts(link)), None)
        if origin is not None:
            link = link | {
                "value": _moved(link["component"], link["value"], origin=origin, target=self._vhost)
            }
            reason = next(map(_SHARED_SOURCE_TEXT.format, self._shared_sources(link)), "")
        else:
            reason = next(map(_UNKNOWN_ORIGIN_TEXT.format, self._other_vhosts(link)), "")
        if not reason:
            return link
        self._pause_reasons[link["component"], link["name"]] = reason
        return link | {PAUSED_FIELD: True}

    def _has_link(self, vhost: str, link: Entity) -> bool:
        """If a virtual host that the link names has this very link, the file comes from there."""
        stored = self._metadata.parameters.get(vhost, link["component"], link["name"])
        return stored is not None and json.loads(stored.text) == link["value"]

    def _settings(self, link: Entity) -> Any:
        """None: it is invalid, and will only be stored."""
        with suppress(ValueError):
            value = normalize_parameter(link["component"], link["value"])
            return KINDS[link["component"]].parse(self._vhost, value)
        return None

    def _other_vhosts(self, link: Entity) -> list[str]:
        """Those of this cluster in which the link would work."""
        settings = self._settings(link)
        uris = () if settings is None else settings.uris
        return [uri.vhost or "/" for uri in uris if uri.is_local and not self._is_here(uri)]

    def _shared_sources(self, link: Entity) -> Iterator[Uri]:
        """Where the copy would compete with the original. An exchange or a topic has a message for each of them."""
        settings, uris = self._settings(link), list[Uri]()
        if isinstance(settings, ShovelSettings) and settings.source.exchange is None:
            uris += settings.source.uris
        elif isinstance(settings, BridgeSettings) and settings.remote.connect.client_id:
            uris += settings.remote.uris
        elif isinstance(settings, Upstream) and self._federates_queues():
            uris += settings.sources
        return (uri for uri in uris if not self._is_here(uri))

    def _is_here(self, uri: Uri) -> bool:
        return uri.is_local and (uri.vhost or "/") == self._vhost

    def _federates_queues(self) -> bool:
        policies = self._definitions.get("policies")
        return isinstance(policies, list) and any(
            each.get("apply-to") != "exchanges" and any(key in each["definition"] for key in FEDERATION_KEYS)
            for each in policies
            if isinstance(each, dict) and isinstance(each.get("definition"), dict)
        )


def _is_link(parameter: Any) -> bool:
    return (
        isinstance(parameter, dict)
        and str(parameter.get("component")) in KINDS
        and isinstance(parameter.get("name"), str)
        and isinstance(parameter.get("value"), dict)
    )


def _is_buffer(queue: Entity) -> bool:
    name, arguments = queue.get("name"), queue.get("arguments")
    is_of_federation = isinstance(arguments, dict) and arguments.get(PURPOSE_ARGUMENT) == "federation"
    return isinstance(name, str) and (is_of_federation or SHOVEL_QUEUE_NAME.fullmatch(name) is not None)


def _moved(component: str, value: Entity, *, origin: str, target: str) -> Entity:
    """The value of a link, with `target` in each local URI that means `origin`.

    Without a vhost, a shovel's URI means `/`. That of an upstream means its own virtual host, wherever that is.
    """

    def move(key: str, given: Any) -> Any:
        if isinstance(given, list):
            return [move(key, each) if isinstance(each, str) else each for each in given]
        if not isinstance(given, str):
            return given
        with suppress(ValueError):
            uri = parse_uri(given, "mqtt" if component == "mqtt-bridge" else "amqp")
            if value.get(key.replace("uri", "protocol")) == AMQP10:
                uri = validated_uri(uri)
            vhost = uri.vhost or ("/" if component == "shovel" else None)
            if uri.is_local and vhost == origin:
                return with_vhost(given, target)
        return given

    return {
        key: move(key, each) if key in ("uri", "src-uri", "dest-uri") else each for key, each in value.items()
    }
