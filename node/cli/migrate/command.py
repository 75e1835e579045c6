"""The options of `warren migrate`, and the checks before it changes anything."""

import argparse
import os
import re
from contextlib import closing
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command
from node.cli.http_client import RequestError, Target, Unavailable
from node.cli.migrate.brokers import Broker, Probes
from node.cli.migrate.decisions import SkipForcePatterns
from node.cli.migrate.migration import Migration, Options
from node.cli.migrate.reading import listener_port
from node.cli.output import print_note
from node.cli.quantities import duration_s
from node.fatal_errors import ConfigError
from node.links.uri import Uri, parse_uri

PASSWORD_VARIABLE: Final = "WARREN_FROM_PASSWORD"  # noqa: S105  # its name
QUIET_PERIOD_S: Final = 30


def add_migrate(commands: Commands) -> None:
    text = "move the definitions and messages of a running RabbitMQ here"
    parser = add_command(commands, "migrate", _migrate, text, "--from http://admin@rabbit:15672 --dry-run")
    add = parser.add_argument
    add(
        "--from",
        dest="remote",
        required=True,
        metavar="URL",
        help=f"RabbitMQ's HTTP API, as http://user@host:15672; the password is in the URL or in {PASSWORD_VARIABLE}",
    )
    add(
        "--from-amqp",
        metavar="URI",
        help="its AMQP port, as amqp://host:port or amqps://host:port (default: its listener on the host of --from)",
    )
    add(
        "--from-node",
        action="append",
        default=[],
        metavar="URL",
        help="the HTTP API of one of its nodes, to count delayed messages (default: the address that RabbitMQ names)",
    )
    add(
        "--vhost",
        metavar="NAME",
        help="only this virtual host and its users; on RabbitMQ, it needs no administrator (default: all)",
    )
    for option, effect in (
        ("--skip", "leave the messages of matching queues and delayed exchanges where they are"),
        (
            "--force",
            "move matching queues although their settings differ, or they delay, may expire or may overflow",
        ),
    ):
        add(option, type=_pattern, action="append", default=[], metavar="PATTERN", help=effect)
    add(
        "--settle",
        type=duration_s,
        default=QUIET_PERIOD_S,
        metavar="DURATION",
        help=f"end when the old broker has had no client and no message for so long ({QUIET_PERIOD_S}s)",
    )
    add(
        "--fallback-url",
        action="append",
        default=[],
        metavar="URL",
        help="another node, in case that of --url fails",
    )
    add("--back", action="store_true", help="move the other way, from here to RabbitMQ")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--dry-run", action="store_true", help="show what would move, and change nothing")
    mode.add_argument(
        "--stop", action="store_true", help="end the migration now, and delete its shovels and relay queues"
    )


def _pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except (re.error, OverflowError, RecursionError) as error:
        raise argparse.ArgumentTypeError(f"{text!r} is no regular expression: {error}") from None


def _migrate(api: ApiClient, options: argparse.Namespace) -> None:
    remote_api, given_uri = _remote_api(options.remote), _parse_amqp_uri(options.from_amqp)
    remote_nodes = [Target.parse(url, "--from-node").where for url in options.from_node]
    fallbacks = [Target.parse(url, "--fallback-url") for url in options.fallback_url]
    if api.has_context_login and not all(each.user for each in fallbacks):
        raise ConfigError("--fallback-url: give it a login, since that of a context goes to no other URL")
    nodes = [
        *[
            each._replace(tls=api.target.tls)
            if each.user
            else api.target_for_other_nodes()._replace(where=each.where)
            for each in fallbacks
        ],
        api.target,
    ]
    warren, remote = _reach(api, nodes[:-1], options.vhost), Broker(remote_api, options.vhost)
    if not warren.is_warren:
        raise RequestError(
            f"{api.target.where} is RabbitMQ: --url names Warren and --from RabbitMQ, also with --back"
        )
    if warren.is_non_admin or (remote.is_non_admin and not options.vhost):
        broker, other_way = (
            (warren, "") if warren.is_non_admin else (remote, ", or move one virtual host with --vhost")
        )
        raise RequestError(
            f"at {broker.api.target.where}, the user {broker.user!r} needs the tag administrator{other_way}"
        )
    uri = given_uri or _amqp_listener_uri(remote)
    if uri.password is None:
        uri = replace(uri, user=uri.user or remote_api.target.user, password=remote_api.target.password)
    choices = SkipForcePatterns(options.skip, options.force)
    settings = Options(choices, options.back, options.settle, nodes, remote_nodes)
    with closing(Probes(uri)) as probes:
        migration = Migration(settings, probes, warren=warren, remote=remote)
        if options.stop:
            migration.stop()
            return
        _check_access(old=warren if options.back else remote, new=remote if options.back else warren)
        _check_amqp_address(probes, warren=warren, remote=remote, is_guessed=given_uri is None)
        if options.dry_run:
            migration.rehearse()
            return
        try:
            migration.run()
        except KeyboardInterrupt:
            print_note("the shovels go on: run this again to continue, or with --stop to end them")
            raise


def _remote_api(url: str) -> ApiClient:
    target = Target.parse(url, "--from")
    password = target.password or os.environ.get(PASSWORD_VARIABLE) or ("" if target.user else "guest")
    if not password:
        raise ConfigError(
            f"--from: give the password of {target.user!r} in {PASSWORD_VARIABLE}, or in the URL"
        )
    api = ApiClient(url, login_options=f"--from or {PASSWORD_VARIABLE}")
    api.target = Target(target.where, target.user or "guest", password)
    return api


def _parse_amqp_uri(text: str | None) -> Uri | None:
    if text is None:
        return None
    try:
        uri = parse_uri(text)
    except ValueError as error:
        raise ConfigError(f"--from-amqp: {error}") from None
    if uri.is_local or uri.vhost:
        raise ConfigError("--from-amqp: give a host and no virtual host; --vhost chooses one")
    return uri


def _reach(api: ApiClient, fallbacks: list[Target], vhost: str | None) -> Broker:
    for fallback in fallbacks:
        try:
            return Broker(api, vhost)
        except Unavailable:
            api.target = fallback
    return Broker(api, vhost)


def _amqp_listener_uri(remote: Broker) -> Uri:
    """A password that was given for TLS is never sent without it."""
    url = urlsplit(remote.api.target.where)
    scheme, protocol = ("amqps", "amqp/ssl") if url.scheme == "https" else ("amqp", "amqp")
    if not (port := listener_port(remote.overview, protocol)):
        raise RequestError(f"{url.geturl()} names no port for {scheme}://: give its address with --from-amqp")
    return Uri(scheme, url.hostname or "", port)


def _check_access(*, old: Broker, new: Broker) -> None:
    """A broker may hide the queues of a vhost in which the user has no permissions."""
    vhosts = old.vhosts()
    if old.vhost and not vhosts and not old.is_non_admin:
        raise RequestError(f"{old.api.target.where} has no virtual host {old.vhost!r}")
    for broker in (old, new):
        if broker.is_non_admin:
            if not broker.vhosts():
                raise RequestError(
                    f"at {broker.api.target.where}, the user {broker.user!r} sees no virtual host {broker.vhost!r}"
                )
            continue
        if broker.user not in [each["name"] for each in broker.api.get("users")]:
            continue  # an external login has its permissions from elsewhere
        allowed = {each["vhost"] for each in broker.rows("permissions") if each["user"] == broker.user}
        if closed := sorted(set(vhosts).intersection(broker.vhosts()) - allowed):
            raise RequestError(
                f"at {broker.api.target.where}, the user {broker.user!r} has no permissions in the virtual host "
                f"{closed[0]!r}: grant them, or choose another with --vhost"
            )


def _check_amqp_address(probes: Probes, *, warren: Broker, remote: Broker, is_guessed: bool) -> None:
    """Behind a port mapping, the port that RabbitMQ names may be that of another broker."""
    advice = "give RabbitMQ's address with --from-amqp"
    for vhost in remote.vhosts()[:1]:
        try:
            probe = probes.of(vhost)
        except Unavailable as error:
            raise RequestError(f"{error} (if that is the wrong port, {advice})") from None
        if probe.title in warren.connection_names():
            raise RequestError(f"{probes.uri} is this cluster itself: check --from, or {advice}")
        name = remote.overview.get("cluster_name")
        if is_guessed and not remote.is_warren and probe.server.get("cluster_name") != name:
            raise RequestError(f"{probes.uri} is not the cluster {name!r}: {advice}")
