"""Vhosts, users and permissions in the definitions."""

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import LIMIT_NAMES, normalize_limits
from node.broker.metadata.accounts.passwords import import_hash
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Permission, Scope, TopicPermission, VhostMetadata
from node.errors import PreconditionFailed
from node.management.definitions.passwords import hash_fields, with_portable_hash
from node.management.definitions.section import (
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    describe,
    get_bool,
    get_object,
    get_string,
)
from node.management.interfaces import Command

PermissionRow = tuple[str, str, Permission] | tuple[str, str, str, TopicPermission]
"""A user, a vhost, for a topic permission also an exchange, and the patterns."""
_BOOLEAN_VALUES = (True, False, "true", "false")


class VhostSection(Section):
    name = "vhosts"
    title = "vhost"
    fields = frozenset({"name", "description", "tags", "metadata", "default_queue_type", "tracing"})
    identity = ("name",)
    is_in_vhost = False

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        for name in metadata.vhosts.names():
            info = metadata.vhosts.metadata(name)
            tracing = {"tracing": True} if name in metadata.vhosts.traced else {}
            yield {"name": name, "description": info.description, "tags": list(info.tags), **tracing}

    def parse(self, raw: Entity) -> Entity:
        """Newer versions of RabbitMQ nest the description and the tags in `metadata`."""
        vhost: Entity = {"name": get_string(raw, "name")}
        info = get_object(raw, "metadata") | raw
        if "description" in info:
            vhost["description"] = get_string(info, "description", "")
        if "tags" in info:
            vhost["tags"] = _parse_tags(info)
        if raw.get("tracing") in _BOOLEAN_VALUES:
            vhost["tracing"] = raw["tracing"] in (True, "true")
        return vhost

    def without_defaults(self, before: Entity | None, entity: Entity) -> Entity:
        """`existing` omits `"tracing": false`, so that is no change."""
        if entity.get("tracing") or "tracing" in (before or ()):
            return entity
        return {key: value for key, value in entity.items() if key != "tracing"}

    def warnings(self, raw: Entity) -> Iterator[str]:
        yield from super().warnings(raw)
        kind = (get_object(raw, "metadata") | raw).get("default_queue_type")
        if kind not in (None, "", "classic", "undefined"):
            yield "default_queue_type has no effect: a queue without x-queue-type counts as classic"
        if raw.get("tracing") and raw["tracing"] not in _BOOLEAN_VALUES:
            yield "tracing has no effect: it must be true or false"

    def commands(self, entity: Entity) -> list[Command]:
        name, info = (
            entity["name"],
            VhostMetadata(entity.get("description", ""), tuple(entity.get("tags", ()))),
        )
        add_vhost: Command = lambda request_id: changes.add_vhost(request_id, name)  # noqa: E731
        commands = [add_vhost, lambda request_id: changes.set_vhost_metadata(request_id, name, info)]
        if "tracing" in entity:
            commands.append(lambda request_id: changes.set_tracing(request_id, name, is_on=entity["tracing"]))
        return commands


class UserSection(Section):
    name = "users"
    title = "user"
    fields = frozenset({"name", "tags", "administrator", "password_hash", "hashing_algorithm", "limits"})
    identity = ("name",)
    is_in_vhost = False

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        for user in metadata.accounts.users():
            limits = metadata.limits.of(Scope.USER, user.name)
            yield {"name": user.name, **hash_fields(user), "tags": list(user.tags), "limits": dict(limits)}

    def to_json(self, entity: Entity) -> Entity:
        return with_portable_hash(entity)

    def is_same(self, before: Entity, entity: Entity) -> bool:
        """The order of the tags means nothing."""
        return super().is_same(before | {"tags": sorted(before["tags"])}, entity)

    def parse(self, raw: Entity) -> Entity:
        """A field that the file omits keeps its current value."""
        user: Entity = {"name": get_string(raw, "name"), "tags": sorted(_parse_tags(raw))}
        if "password" in raw:
            raise InvalidDefinitions(
                f"password must be a string, without a password_hash, in {describe(raw)}"
            )
        if "tags" not in raw and get_bool(raw, "administrator"):  # from before there were tags
            user["tags"] = ["administrator"]
        if "password_hash" in raw and not _hash_error(raw):
            user |= {key: get_string(raw, key) for key in ("password_hash", "hashing_algorithm")}
        if "limits" in raw:
            user["limits"] = normalize_limits(get_object(raw, "limits"))
        return user

    def warnings(self, raw: Entity) -> Iterator[str]:
        """Like RabbitMQ, import a user whose hash is invalid: a certificate or a later password lets it in."""
        yield from super().warnings(raw)
        if "password_hash" in raw and (error := _hash_error(raw)):
            yield f"the password is not set: {error}"

    def commands(self, entity: Entity) -> list[Command]:
        name, tags = entity["name"], tuple(entity["tags"])
        salt, digest = import_hash(entity.get("password_hash", ""), entity.get("hashing_algorithm", ""))
        commands: list[Command] = [lambda request_id: changes.add_user(request_id, name, salt, digest, tags)]
        if "limits" in entity:
            limits = dict.fromkeys(LIMIT_NAMES[Scope.USER]) | entity["limits"]
            commands.append(lambda request_id: changes.set_limits(request_id, Scope.USER, name, limits))
        return commands


class PermissionSection(Section):
    name = "permissions"
    title = "permission"
    fields: ClassVar[tuple[str, ...]] = ("user", "vhost", "configure", "write", "read")
    identity: ClassVar[tuple[str, ...]] = ("vhost", "user")
    is_in_vhost = False

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        return map(show_permission, metadata.accounts.permissions())

    def parse(self, raw: Entity) -> Entity:
        return {key: get_string(raw, key) for key in self.fields}

    def commands(self, entity: Entity) -> list[Command]:
        values = [entity[key] for key in self.fields]
        return [lambda request_id: changes.set_permissions(request_id, *values)]

    def dependencies(self, entity: Entity) -> list[EntityKey]:
        return [*super().dependencies(entity), EntityKey("users", (entity["user"],))]


class TopicPermissionSection(PermissionSection):
    """The exchange need not exist yet."""

    name = "topic_permissions"
    title = "topic permission"
    fields = ("user", "vhost", "exchange", "write", "read")
    identity = ("vhost", "user", "exchange")

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        return map(show_permission, metadata.accounts.topic_permissions())

    def commands(self, entity: Entity) -> list[Command]:
        values = [entity[key] for key in self.fields]

        def command(request_id: int) -> changes.Parts:
            return changes.set_topic_permission(request_id, *values)

        try:
            command(0)
        except PreconditionFailed as error:
            # A user without a topic permission may use all routing keys, so skipping one would fail open.
            raise InvalidDefinitions(f"{error.text.strip()} in {describe(entity)}") from None
        return [command]


def show_permission(row: PermissionRow) -> Entity:
    """In the definitions, and in the HTTP API."""
    return dict(zip(("user", "vhost", "exchange"), row[:-1], strict=False)) | row[-1]._asdict()


def _hash_error(raw: Entity) -> str:
    try:
        import_hash(get_string(raw, "password_hash"), get_string(raw, "hashing_algorithm"))
    except PreconditionFailed as error:
        return error.text
    return ""


def _parse_tags(raw: Entity) -> list[str]:
    """Tags come as a list, or as a comma-separated string."""
    tags: Any = raw.get("tags") or []
    parts = [tags] if isinstance(tags, str) else tags
    if not isinstance(parts, list) or not all(isinstance(part, str | int) for part in parts):
        raise InvalidDefinitions(f"tags must be a list of strings in {describe(raw)}")
    return [tag.strip() for tag in ",".join(map(str, parts)).split(",") if tag.strip()]
