"""Vhosts, users and permissions in the definitions."""

from collections.abc import Iterable, Iterator
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import LIMIT_NAMES
from node.broker.metadata.accounts.passwords import import_hash
from node.broker.metadata.accounts.permissions import expand_variables, needs_new_syntax
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import Scope, VhostMetadata
from node.broker.version import Behaviour
from node.errors import PreconditionFailed
from node.management.definitions.passwords import hash_of, portable
from node.management.definitions.section import (
    Command,
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    flag,
    shown,
    table,
    text,
)


class VhostSection(Section):
    """The vhosts."""

    name = "vhosts"
    title = "vhost"
    members = frozenset({"name", "description", "tags", "metadata", "default_queue_type", "tracing"})
    identity = ("name",)
    is_in_vhost = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them."""
        for name in metadata.vhosts.names():
            notes = metadata.vhosts.metadata(name)
            yield {"name": name, "description": notes.description, "tags": list(notes.tags)}

    def read(self, written: Entity) -> Entity:
        """A vhost. Newer versions of RabbitMQ have what people wrote about it in `metadata`."""
        vhost: Entity = {"name": text(written, "name")}
        notes = table(written, "metadata") | written
        if "description" in notes:
            vhost["description"] = text(notes, "description", "")
        if "tags" in notes:
            vhost["tags"] = _tags(notes)
        return vhost

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Warren has neither tracing nor a default type of queues."""
        yield from super().without_effect(written)
        kind = (table(written, "metadata") | written).get("default_queue_type")
        if kind not in (None, "", "classic", "undefined"):
            yield "default_queue_type has no effect: a queue without x-queue-type counts as classic"
        if written.get("tracing"):
            yield "tracing has no effect: Warren cannot trace messages"

    def commands(self, thing: Entity) -> list[Command]:
        """Make it, and keep what people wrote about it."""
        name, notes = thing["name"], VhostMetadata(thing.get("description", ""), tuple(thing.get("tags", ())))
        make: Command = lambda request_id: changes.add_vhost(request_id, name)  # noqa: E731
        return [make, lambda request_id: changes.set_vhost_metadata(request_id, name, notes)]

    def needs(self, thing: Entity) -> list[EntityKey]:  # noqa: ARG002  # the same for all
        """Nothing."""
        return []


class UserSection(Section):
    """The users, with the hashes of their passwords."""

    name = "users"
    title = "user"
    members = frozenset({"name", "tags", "administrator", "password_hash", "hashing_algorithm", "limits"})
    identity = ("name",)
    is_in_vhost = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them."""
        for user in metadata.accounts.users():
            limits = metadata.limits.of(Scope.USER, user.name)
            yield {"name": user.name, **hash_of(user), "tags": list(user.tags), "limits": dict(limits)}

    def written(self, thing: Entity) -> Entity:
        """The user as RabbitMQ can have it, too."""
        return portable(thing)

    def read(self, written: Entity) -> Entity:
        """A user. What the file does not say stays as it is."""
        user: Entity = {"name": text(written, "name"), "tags": sorted(_tags(written))}
        if "password" in written:
            raise InvalidDefinitions(f"password must be a text, without a password_hash, in {shown(written)}")
        if "tags" not in written and flag(written, "administrator"):  # from before there were tags
            user["tags"] = ["administrator"]
        if "password_hash" in written and not _flaw_of_hash(written):
            user |= {key: text(written, key) for key in ("password_hash", "hashing_algorithm")}
        if "limits" in written:
            user["limits"] = table(written, "limits")
        return user

    def without_effect(self, written: Entity) -> Iterator[str]:
        """RabbitMQ imports a user with a hash that fits no password. A certificate or a later password lets it in."""
        yield from super().without_effect(written)
        if "password_hash" in written and (flaw := _flaw_of_hash(written)):
            yield f"the password is not set: {flaw}"

    def commands(self, thing: Entity) -> list[Command]:
        """Add the user, or change all of it."""
        name, tags = thing["name"], tuple(thing["tags"])
        salt, digest = import_hash(thing.get("password_hash", ""), thing.get("hashing_algorithm", ""))
        commands: list[Command] = [lambda request_id: changes.add_user(request_id, name, salt, digest, tags)]
        if "limits" in thing:
            limits = dict.fromkeys(LIMIT_NAMES[Scope.USER]) | thing["limits"]
            commands.append(lambda request_id: changes.set_limits(request_id, Scope.USER, name, limits))
        return commands

    def needs(self, thing: Entity) -> list[EntityKey]:  # noqa: ARG002  # the same for all
        """Nothing."""
        return []


class PermissionSection(Section):
    """What users may do in vhosts."""

    name = "permissions"
    title = "permission"
    members = frozenset({"user", "vhost", "configure", "write", "read"})
    identity = ("vhost", "user")
    is_in_vhost = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them."""
        for user, vhost, permission in metadata.accounts.permissions():
            yield {"user": user, "vhost": vhost, **permission._asdict()}

    def read(self, written: Entity) -> Entity:
        """All three patterns must be there."""
        return {key: text(written, key) for key in ("user", "vhost", "configure", "write", "read")}

    def commands(self, thing: Entity) -> list[Command]:
        """Set them."""
        values = [thing[key] for key in ("user", "vhost", "configure", "write", "read")]
        return [lambda request_id: changes.set_permissions(request_id, *values)]

    def version(self, thing: Entity) -> Behaviour:
        """Older nodes do not understand all patterns."""
        return _version_of(thing["configure"], thing["write"], thing["read"])

    def needs(self, thing: Entity) -> list[EntityKey]:
        """The user and the vhost."""
        return [*super().needs(thing), EntityKey("users", (thing["user"],))]


class TopicPermissionSection(Section):
    """The routing keys that users may use at topic exchanges."""

    name = "topic_permissions"
    title = "topic permission"
    members = frozenset({"user", "vhost", "exchange", "write", "read"})
    identity = ("vhost", "user", "exchange")
    is_in_vhost = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them."""
        for user, vhost, exchange, permission in metadata.accounts.topic_permissions():
            yield {"user": user, "vhost": vhost, "exchange": exchange, **permission._asdict()}

    def read(self, written: Entity) -> Entity:
        """Both patterns must be there."""
        return {key: text(written, key) for key in ("user", "vhost", "exchange", "write", "read")}

    def commands(self, thing: Entity) -> list[Command]:
        """Set them."""
        values = [thing[key] for key in ("user", "vhost", "exchange", "write", "read")]

        def command(request_id: int) -> changes.Parts:
            return changes.set_topic_permission(request_id, *values)

        try:
            command(0)
        except PreconditionFailed as error:
            # Whoever has no topic permission may use all routing keys. So none is ever left out.
            raise InvalidDefinitions(f"{error.text.strip()} in {shown(thing)}") from None
        return [command]

    def version(self, thing: Entity) -> Behaviour:
        """Older nodes do not understand all patterns."""
        return _version_of(
            *[expand_variables(thing[key], thing["user"], thing["vhost"]) for key in ("write", "read")]
        )

    def needs(self, thing: Entity) -> list[EntityKey]:
        """The user and the vhost. The exchange may come later."""
        return [*super().needs(thing), EntityKey("users", (thing["user"],))]


def _version_of(*patterns: str) -> Behaviour:
    return Behaviour.RABBITMQ_4 if needs_new_syntax(*patterns) else Behaviour.RELEASE_0_3


def _flaw_of_hash(written: Entity) -> str:
    try:
        import_hash(text(written, "password_hash"), text(written, "hashing_algorithm"))
    except PreconditionFailed as error:
        return error.text
    return ""


def _tags(written: Entity) -> list[str]:
    """Tags as a list, or as a text with commas between."""
    tags: Any = written.get("tags") or []
    parts = [tags] if isinstance(tags, str) else tags
    if not isinstance(parts, list) or not all(isinstance(part, str | int) for part in parts):
        raise InvalidDefinitions(f"tags must be a list of texts in {shown(written)}")
    return [tag.strip() for tag in ",".join(map(str, parts)).split(",") if tag.strip()]
