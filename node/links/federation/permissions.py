"""A link has the permissions of its upstream's creator, but policies and sets decide what it pulls.

Within its vhost, a policy can lead any queue's messages anywhere already, as dead letters. But it must not reach into
another vhost with borrowed permissions. A URI with a password lends nothing: who may set policies can read it.

An upstream or a set may come or change after its policy. So the authors are stored, and checked while a link runs.
"""

from collections.abc import Callable

from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import POLICY_COMPONENT, AuthorRecord, LinkCreator, LinkPermissions
from node.links.federation.upstreams import ALL_UPSTREAMS, UPSTREAM, UPSTREAM_SET, Upstream, parse_upstream


def check_upstream_access(
    metadata: MetadataMachine, author: LinkCreator, vhost: str, is_selected: Callable[[str], object]
) -> None:
    """Raises ValueError if a selected upstream leads into a vhost to which the author has no access."""
    for parameter in metadata.parameters.of_components((UPSTREAM,)):
        if parameter.vhost != vhost or not is_selected(parameter.name):
            continue
        try:
            upstream = parse_upstream(vhost, parameter.value)
        except ValueError:  # it has no links
            continue
        for other in _other_vhosts(vhost, upstream):
            is_stored = author.permissions is LinkPermissions.OF_USER
            if not (is_stored and metadata.accounts.permission(author.name, other)):
                raise ValueError(
                    f"upstream {parameter.name!r} leads into vhost {other!r}, to which user {author.name!r} "
                    "has no access: grant it, or ask an administrator"
                )


def authors_of(
    metadata: MetadataMachine, policy: Policy, upstream: Upstream
) -> tuple[tuple[AuthorRecord, str], ...]:
    """The `LinkSpec.authors` of the links by which a policy pulls from an upstream."""
    vhost, set_name = policy.vhost, policy.definition.get(UPSTREAM_SET, ALL_UPSTREAMS)
    authors = [metadata.authors.get(vhost, POLICY_COMPONENT, policy.name)]
    if set_name != ALL_UPSTREAMS:
        authors.append(metadata.authors.get(vhost, UPSTREAM_SET, str(set_name)))
    return tuple(
        [(each, other) for each in filter(None, authors) for other in _other_vhosts(vhost, upstream)]
    )


def _other_vhosts(vhost: str, upstream: Upstream) -> list[str]:
    local = [uri.vhost or vhost for uri in upstream.sources if uri.is_local and uri.password is None]
    return [each for each in local if each != vhost]
