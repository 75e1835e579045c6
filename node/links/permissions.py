"""A link acts for its creator: what one may set up, and with which permissions a local end logs in.

A token expires, and a directory is asked with the user's password. So the permissions of such a creator are not known
later. An administrator could grant them all to a stored user anyway; any other names a user in the local URI.
Such an administrator's links outlast its account, so they are marked, and a setting refuses them.
"""

from collections.abc import Hashable, Iterable, Sequence
from typing import Final

from node.broker.events import INTERNAL_USER
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import AuthorRecord, LinkCreator, LinkPermissions, LinkRecord, UserRecord
from node.limits import NEVER_MS
from node.links.uri import Uri
from node.session.access.token_scopes import Identity, read_scopes

FILE_OPTIONS: Final = ("cacertfile", "certfile", "keyfile")
_FULL_GRANT: Final = read_scopes(
    ("tag:administrator", "tag:impersonator", "configure:*/*", "write:*/*/*", "read:*/*/*"),
    "",
    NEVER_MS // 1000,
)
_EXTERNAL_USER_REFUSAL: Final = (
    "the permissions of a token or a directory end with its login: "
    "name a user in the local URI, as in amqp://user:password@/vhost"
)
_CHANGE_CREATOR_HINT: Final = "set the parameter again as another user"
UNCHECKED_CREATOR_REFUSAL: Final = (
    "trust_external_link_creators is false, so a token or a directory lends a link no permissions: "
    "set the parameter as a stored user, or name one in the local URI, as in amqp://user:password@/vhost"
)


def check_creator(
    metadata: MetadataMachine, creator: LinkCreator, uris: Sequence[Uri], *, is_administrator: bool
) -> None:
    """Raises ValueError if this user may not set up links with these URIs."""
    for option in () if is_administrator else FILE_OPTIONS:
        if any(option in uri.options for uri in uris):
            raise ValueError(f"the option {option} names a file of the node, which only an administrator may")
    for vhost in _local_vhosts(uris):
        if creator.permissions is LinkPermissions.NONE:
            raise ValueError(_EXTERNAL_USER_REFUSAL)
        if (
            creator.permissions is LinkPermissions.OF_USER
            and metadata.accounts.permission(creator.name, vhost) is None
        ):
            raise ValueError(
                f"user {creator.name!r} may not connect to vhost {vhost!r}: {_vhost_hint(vhost)}"
            )


def is_unchecked(creator: LinkCreator, uris: Iterable[Uri]) -> bool:
    """Whether a local end has all permissions from an account of whose end Warren would not learn."""
    return (
        creator.permissions == LinkPermissions.ALL
        and creator.name != INTERNAL_USER
        and bool(_local_vhosts(uris))
    )


def has_unchecked_creator(record: LinkRecord, uris: Iterable[Uri]) -> bool:
    return is_unchecked(LinkCreator(record.creator, LinkPermissions(record.permissions)), uris)


def refusal(metadata: MetadataMachine, record: LinkRecord) -> str:
    """Why the links of a record may no longer run, whatever their ends; "" if they may."""
    if record.permissions != LinkPermissions.OF_USER:
        return ""
    if (user := _creator(metadata, record)) is None:
        return f"its creator {record.creator!r} is deleted: {_CHANGE_CREATOR_HINT}"
    if "administrator" not in user.tags and metadata.accounts.permission(user.name, record.vhost) is None:
        return f"its creator {user.name!r} has no access to vhost {record.vhost!r}: grant it, or {_CHANGE_CREATOR_HINT}"
    return ""


def authors_refusal(metadata: MetadataMachine, authors: Iterable[tuple[AuthorRecord, str]]) -> str:
    """Why a link may not run for its `LinkSpec.authors`; "" if it may."""
    for author, vhost in authors:
        user = metadata.accounts.user(author.user)
        if user is None or user.uid != author.user_uid:
            advice = "set it again as another user"
        elif "administrator" not in user.tags and metadata.accounts.permission(user.name, vhost) is None:
            advice = "grant it, or set that again as another user"
        else:
            continue
        subject = f"{author.component or 'policy'} {author.name!r}"
        return f"{subject} is by user {author.user!r}, who has no access to vhost {vhost!r}: {advice}"
    return ""


def identity(metadata: MetadataMachine, record: LinkRecord) -> Identity | str:
    """Who a local end is, or why it is refused."""
    if record.permissions != LinkPermissions.OF_USER:
        return (
            Identity(record.creator, _FULL_GRANT)
            if record.permissions == LinkPermissions.ALL
            else _EXTERNAL_USER_REFUSAL
        )
    if (user := _creator(metadata, record)) is None:
        return refusal(metadata, record)
    return Identity(user.name, tags=("impersonator",) if "administrator" in user.tags else ())


def local_permissions(metadata: MetadataMachine, record: LinkRecord, uris: Iterable[Uri]) -> Hashable:
    """A link restarts when this changes, and so tries at once all that its ends need."""
    user = metadata.accounts.user(record.creator)
    if user is None or record.permissions != LinkPermissions.OF_USER:
        return ()
    of_vhosts = [
        (user.tags, metadata.accounts.permissions_in(user.name, vhost)) for vhost in _local_vhosts(uris)
    ]
    return (is_by_administrator(metadata, record), *of_vhosts)


def is_by_administrator(metadata: MetadataMachine, record: LinkRecord) -> bool:
    if record.permissions != LinkPermissions.OF_USER:
        return record.permissions == LinkPermissions.ALL
    return (user := _creator(metadata, record)) is not None and "administrator" in user.tags


def _creator(metadata: MetadataMachine, record: LinkRecord) -> UserRecord | None:
    """None if it is deleted, also if another user has its name now."""
    user = metadata.accounts.user(record.creator)
    return user if user is not None and user.uid == record.creator_uid else None


def _local_vhosts(uris: Iterable[Uri]) -> list[str]:
    return [uri.vhost or "/" for uri in uris if uri.is_local and uri.password is None]


def _vhost_hint(vhost: str) -> str:
    return "grant permissions there" + (", or name another as in amqp:///vhost" if vhost == "/" else "")
