"""Whether a change of users would leave the cluster without an administrator."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from node.broker.metadata.audit.commands import ADMINISTRATOR
from node.broker.metadata.machine import MetadataMachine
from node.management.consequences import Consequence, Effect

REMEDY = "give another user the tag administrator and a password first"


class Account(NamedTuple):
    tags: Sequence[str] = ()
    has_password: bool = False


def find_lockout(metadata: MetadataMachine, changed: Mapping[str, Account]) -> list[Consequence]:
    """At most one warning. `changed` has users as they would be, and an empty account for one who is deleted.

    Those who log in by a token or a server are not known here, and so do not count.
    """
    before = {user.name: Account(user.tags, bool(user.password_hash)) for user in metadata.accounts.users()}
    old, new = _administrators(before.items()), _administrators((before | dict(changed)).items())
    if old and not new:
        name, loss = next(iter(old)), "no administrator is left"
    elif any(old.values()) and not any(new.values()):
        name, loss = next(name for name in old if old[name]), "no administrator with a password is left"
    else:
        return []
    return [Consequence("user", "", name, Effect.LOCKS_OUT, f"{loss}: {REMEDY}")]


def _administrators(accounts: Iterable[tuple[str, Account]]) -> dict[str, bool]:
    """Each with whether it has a password."""
    return {name: account.has_password for name, account in accounts if ADMINISTRATOR in account.tags}
