"""The checks of users, ports and secrets."""

import os
from collections.abc import Iterable, Iterator

from node.command_line import warren_command
from node.management.doctor.applications import users_with
from node.management.doctor.deployment import Deployment, Platform
from node.management.doctor.process_facts import PLAIN_PORTS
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


def check_guest(evidence: Evidence) -> Iterator[Result]:
    if not evidence.accounts.has_default_guest:
        return
    problem = "The user 'guest' has the password 'guest'."
    jobs = ""
    if evidence.deployment.is_chart:
        jobs = "If the chart's jobs log in as guest, their Secret needs the new login (auth.existingSecret). "
    if len(evidence.view.metadata.links):
        yield Finding(
            problem,
            f"{jobs}Deleting it would stop the links that it has set up. Give its clients users of their own, "
            "and then change its password with `warren users change guest`.",
        )
    else:
        yield Finding(
            problem,
            f"{jobs}Give its clients users of their own. Add an administrator with "
            "`warren users add NAME --tag administrator`, log in as that user, and run:",
            commands=[warren_command("users delete", "guest")],
        )


def check_proxy(evidence: Evidence) -> Iterator[Result]:
    trusting = [each for each in evidence.processes if each.trusts_loopback]
    asked, deployment = evidence.view.node_name, evidence.deployment
    distrust = deployment.assign("trust_loopback", value=False)
    if proxied := [
        each for each in trusting if each.has_local_proxy or (evidence.is_proxied and each.name == asked)
    ]:
        yield from on_nodes(
            proxied,
            "a proxy runs on the machine, and clients from that machine are trusted.",
            f"Set {distrust}, {deployment.restart}",
        )
    elif trusting:
        yield Unknown(f"whether a proxy, tunnel or sidecar runs beside a node; then set {distrust}")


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
    ports = dict.fromkeys(port for each in lacking for port in each.without_tls if port not in served)
    yield from on_nodes(
        lacking,
        "some protocols have no port with TLS.",
        _advise_tls_ports(evidence.deployment, ports),
    )
    exposed = [each for each in evidence.processes if each.exposed]
    ports = dict.fromkeys(port for each in exposed for port in each.exposed)
    others = "other machines"
    if not evidence.deployment.is_server:
        others = "other containers, and whoever reaches a published port,"
    if evidence.deployment.is_in_kubernetes:
        others = "other pods"
    yield from on_nodes(
        exposed,
        f"{others} can connect without TLS.",
        _advise_closing(evidence.deployment, ports),
    )
    is_plain = not all(each.has_cluster_tls for each in evidence.processes)
    if is_plain and not evidence.view.cluster.roster.is_one_node:
        yield Unknown("whether the network between the nodes can be trusted, since they use no TLS")


def _advise_tls_ports(deployment: Deployment, ports: Iterable[str]) -> str:
    if deployment.is_chart:
        return (
            "Set tls.existingSecret to a Secret with tls.crt, tls.key and ca.crt, or tls.issuer.name to an issuer "
            f"of cert-manager, {deployment.restart} The certificate must name {_certified_names(deployment)}."
        )
    listeners = ", ".join(deployment.assign(f"{port}s", f"0.0.0.0:{PLAIN_PORTS[port][1]}") for port in ports)
    certificate, key = map(deployment.spell, ("tls_certificate_file", "tls_key_file"))
    if deployment.is_server:
        return f"Set {listeners}, {certificate} and {key}, {deployment.restart}"
    return (
        f"Mount a certificate and its key so that uid {os.getuid()} can read them, and name them in {certificate} "
        f"and {key}. Set {listeners}, publish these ports, {deployment.restart}"
    )


def _advise_closing(deployment: Deployment, ports: Iterable[str]) -> str:
    """Probes come from outside a pod, so they must leave the plain ports first. With tls.only, the chart's do."""
    if deployment.is_chart:
        return (
            f"Once the nodes have a certificate that names {_certified_names(deployment)}, "
            f"move the clients and any Ingress to TLS. Then set tls.only=true, {deployment.restart}"
        )
    if deployment.is_server:
        return f"Move their clients to TLS, set the host of {', '.join(ports)} to 127.0.0.1, {deployment.restart}"
    users = "the clients and the pods' probes" if deployment.platform is Platform.POD else "the clients"
    listeners = ", ".join(deployment.assign(port, f"127.0.0.1:{PLAIN_PORTS[port][0]}") for port in ports)
    return f"Move {users} to TLS. Then set {listeners}, stop publishing these ports, {deployment.restart}"


def _certified_names(chart: Deployment) -> str:
    """Those by which the chart's jobs call the nodes."""
    return f"{chart.full_name}.{chart.namespace}.svc and *.{chart.full_name}-nodes.{chart.namespace}.svc.{chart.domain}"


def check_secrets(evidence: Evidence) -> Iterator[Result]:
    deployment = evidence.deployment
    showing = [each for each in evidence.processes if each.secret_flags]
    flags = ", ".join(dict.fromkeys(flag for each in showing for flag in each.secret_flags))
    yield from on_nodes(
        showing,
        f"each user of the machine can read the secret in {flags}.",
        f"Change it, put it into a file such as {deployment.spell('cluster_secret_file')} instead of a flag, "
        f"{deployment.restart}",
    )
    yield from on_nodes(
        [each for each in evidence.processes if each.has_short_cookie],
        "the Erlang cookie is so short that it can be guessed, and whoever has it can join the cluster.",
        "Give all nodes one from `openssl rand -hex 32`, and restart them together.",
    )


def check_link_targets(evidence: Evidence) -> Iterator[Result]:
    setting = evidence.deployment.spell("link_targets")
    unbounded = [each for each in evidence.processes if each.links_anywhere]
    if users := evidence.accounts.policymakers:
        yield from on_nodes(
            unbounded,
            f"the links of a policymaker may connect to other hosts, and these users have that tag: {_names(users)}.",
            f"Set {setting} to the brokers that links need, or to none, {evidence.deployment.restart}",
        )
    elif any(each.has_external_users for each in unbounded):
        yield Unknown(f"whether OAuth 2, LDAP or HTTP gives out the tag policymaker; then set {setting}")


def _names(names: list[str]) -> str:
    return list_some(map(repr, names[:EXAMPLES_MAX]), len(names))


def _pairs(pairs: list[tuple[str, str]]) -> str:
    return list_some([in_vhost(user, vhost) for user, vhost in pairs[:EXAMPLES_MAX]], len(pairs))
