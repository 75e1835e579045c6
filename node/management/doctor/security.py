"""The checks of users, ports and secrets."""

from collections.abc import Iterator
from typing import Final

from node.command_line import warren_command
from node.management.doctor.applications import users_with
from node.management.doctor.results import (
    EXAMPLES_MAX,
    Evidence,
    Result,
    Unknown,
    in_vhost,
    list_some,
    on_nodes,
)
from node.management.finding import Finding

_RESTART: Final = "and restart one node at a time."


def check_guest(evidence: Evidence) -> Iterator[Result]:
    if not evidence.accounts.has_default_guest:
        return
    problem = "The user 'guest' has the password 'guest'."
    if len(evidence.view.metadata.links):
        yield Finding(
            problem,
            "Deleting it would stop the links that it has set up. Give its clients users of their own, "
            "and then change its password with `warren users change guest`.",
        )
    else:
        yield Finding(
            problem,
            "Give its clients users of their own. Add an administrator with "
            "`warren users add NAME --tag administrator`, log in as that user, and run:",
            commands=[warren_command("users delete", "guest")],
        )


def check_proxy(evidence: Evidence) -> Iterator[Result]:
    trusting = [each for each in evidence.processes if each.trusts_loopback]
    asked = evidence.view.node_name
    if proxied := [
        each for each in trusting if each.has_local_proxy or (evidence.is_proxied and each.name == asked)
    ]:
        yield from on_nodes(
            proxied,
            "a proxy runs on the machine, and clients from that machine are trusted.",
            f"Set trust_loopback = false, {_RESTART}",
        )
    elif trusting:
        yield Unknown(
            "whether a proxy, tunnel or sidecar runs beside a node; then set trust_loopback = false"
        )


def check_users(evidence: Evidence) -> Iterator[Result]:
    accounts = evidence.accounts
    if users := users_with(evidence, "has_tags"):
        yield Finding(
            f"Applications are connected as users with tags: {users}.",
            "Give each a user of its own without tags, with `warren users add` and `warren permissions set`.",
        )
    if accounts.unrestricted:
        yield Finding(
            f"Users without tags who may do anything in a virtual host: {_pairs(accounts.unrestricted)}.",
            "Narrow their patterns to the names that they need, with `warren permissions set`.",
        )
    if unlimited := accounts.unlimited_tenants:
        yield Finding(
            f"Applications use several virtual hosts, and these have no limits: {_names(unlimited)}.",
            "Set some, as in `warren limits set max-connections=1000 --vhost NAME`.",
        )


def check_tls(evidence: Evidence) -> Iterator[Result]:
    """A port that only the node's machine can reach is no risk, if other machines have a way with TLS."""
    served = {"http"} if evidence.is_proxy_encrypted else set()
    lacking = [each for each in evidence.processes if set(each.without_tls) - served]
    ports = dict.fromkeys(f"{port}s" for each in lacking for port in each.without_tls if port not in served)
    yield from on_nodes(
        lacking,
        "some protocols have no port with TLS.",
        f"Set {', '.join(ports)}, tls_certificate_file and tls_key_file, {_RESTART}",
    )
    exposed = [each for each in evidence.processes if each.exposed]
    ports = dict.fromkeys(port for each in exposed for port in each.exposed)
    yield from on_nodes(
        exposed,
        "other machines can connect without TLS.",
        f"Move their clients to TLS, set the host of {', '.join(ports)} to 127.0.0.1, {_RESTART}",
    )
    is_plain = not all(each.has_cluster_tls for each in evidence.processes)
    if is_plain and not evidence.view.cluster.roster.is_one_node:
        yield Unknown("whether the network between the nodes can be trusted, since they use no TLS")


def check_secrets(evidence: Evidence) -> Iterator[Result]:
    showing = [each for each in evidence.processes if each.secret_flags]
    flags = ", ".join(dict.fromkeys(flag for each in showing for flag in each.secret_flags))
    yield from on_nodes(
        showing,
        f"each user of the machine can read the secret in {flags}.",
        f"Change it, put it into a file such as cluster_secret_file instead of a flag, {_RESTART}",
    )
    yield from on_nodes(
        [each for each in evidence.processes if each.has_short_cookie],
        "the Erlang cookie is so short that it can be guessed, and whoever has it can join the cluster.",
        "Give all nodes one from `openssl rand -hex 32`, and restart them together.",
    )


def check_link_targets(evidence: Evidence) -> Iterator[Result]:
    unbounded = [each for each in evidence.processes if each.links_anywhere]
    if users := evidence.accounts.policymakers:
        yield from on_nodes(
            unbounded,
            f"the links of a policymaker may connect to other hosts, and these users have that tag: {_names(users)}.",
            f"Set link_targets to the brokers that links need, or to none, {_RESTART}",
        )
    elif any(each.has_external_users for each in unbounded):
        yield Unknown("whether OAuth 2, LDAP or HTTP gives out the tag policymaker; then set link_targets")


def _names(names: list[str]) -> str:
    return list_some(map(repr, names[:EXAMPLES_MAX]), len(names))


def _pairs(pairs: list[tuple[str, str]]) -> str:
    return list_some([in_vhost(user, vhost) for user, vhost in pairs[:EXAMPLES_MAX]], len(pairs))
