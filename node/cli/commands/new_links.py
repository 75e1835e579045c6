"""`warren links add-shovel`, `add-upstream` and `add-bridge`. Each writes a parameter, which the node validates."""

import argparse
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import CommandHandler, Commands, add_command, add_name_value_pairs, allow_empty
from node.cli.http_client import RequestError
from node.cli.output import print_line, print_note
from node.command_line import warren_command
from node.config.textfile import TextError, read_secret_file

COMPONENT_BY_KIND: Final = {"shovel": "shovel", "upstream": "federation-upstream", "bridge": "mqtt-bridge"}
_DIRECTION_HELP: Final = {"out": "sent there", "in": "fetched from there", "both": "carried both ways"}
_ONCE_NOTE: Final = (
    "it deletes itself when it has moved the messages that wait now; if some are delayed, it also moves all that "
    "come until these are due; the node's log then has the count"
)
_SHOVEL_KEY_PREFIXES: Final = {"from": "src", "to": "dest"}


def add_create_commands(group: Commands) -> None:
    shovel = _add_create_command(
        group, "shovel", _add_shovel, "add a shovel, which moves messages to a queue or an exchange",
        "orders --from-queue orders --to amqps://user:password@mq.example.com --to-queue orders",
    )  # fmt: skip
    for end, noun, key in (("from", "source", "binding key"), ("to", "destination", "routing key")):
        _add_uris(shovel, f"--{end}", f"broker of the {noun} (default: this virtual host)", is_required=False)
        one_of = shovel.add_mutually_exclusive_group(required=end == "from")
        one_of.add_argument(f"--{end}-queue", metavar="NAME", help=f"queue that is the {noun}")
        exchange = one_of.add_argument(
            f"--{end}-exchange", metavar="NAME", help=f"exchange that is the {noun}"
        )
        if end == "to":
            allow_empty(exchange).help = f"{exchange.help}; '' is the default exchange"
        one_of.add_argument(f"--{end}-address", metavar="ADDRESS", help=f"the {noun}, over AMQP 1.0")
        allow_empty(shovel.add_argument(f"--{end}-key", metavar="KEY", help=f"{key} at that exchange"))
    shovel.add_argument("--once", action="store_true", help="move what waits now, then delete the shovel")
    upstream = _add_create_command(
        group, "upstream", _add_upstream, "add an upstream, from which policies federate queues and exchanges",
        "paris --uri amqps://user:password@paris.example.com --set max-hops=2",
    )  # fmt: skip
    bridge = _add_create_command(
        group, "bridge", _add_bridge, "add a bridge to another MQTT broker",
        'cloud --uri mqtts://user:password@mqtt.example.com --out "sensors/#" --remote-prefix site1/',
    )  # fmt: skip
    for parser in (upstream, bridge):
        _add_uris(parser, "--uri", "the other broker", is_required=True)
    for word, text in _DIRECTION_HELP.items():
        bridge.add_argument(
            f"--{word}", action="append", default=[], metavar="FILTER", help=f"topics that are {text}"
        )
    bridge.add_argument(
        "--qos", type=int, choices=(0, 1, 2), default=1, help="highest QoS of these topics (1)"
    )
    allow_empty(
        bridge.add_argument("--local-prefix", metavar="PREFIX", help="what these topics begin with here")
    )
    allow_empty(
        bridge.add_argument(
            "--remote-prefix", metavar="PREFIX", help="what they begin with at the other broker"
        )
    )
    for parser in (shovel, upstream, bridge):
        add_name_value_pairs(parser, "--set", "further key of its parameter, such as reconnect-delay=5s")
        parser.add_argument("--replace", action="store_true", help="if it exists, replace all its settings")


def fetch_link_names(api: ApiClient, kind: str, vhost: str) -> list[str]:
    return [each["name"] for each in api.get("parameters", COMPONENT_BY_KIND[kind], vhost, columns="name")]


def _add_create_command(
    group: Commands, kind: str, run: CommandHandler, text: str, example: str
) -> argparse.ArgumentParser:
    parser = add_command(group, f"add-{kind}", run, text, example, has_vhost=True)
    parser.add_argument("name", help=f"name of the {kind}")
    return parser


def _add_uris(parser: argparse.ArgumentParser, option: str, text: str, *, is_required: bool) -> None:
    text += "; repeat it for alternatives; @FILE reads URIs from a file"
    parser.add_argument(
        option, type=_read_uris, action="extend", required=is_required, metavar="URI", help=text
    )


def _read_uris(text: str) -> list[str]:
    """A file has one in each line. It keeps passwords out of the shell's history and the list of processes."""
    if not text.startswith("@"):
        return [text]
    try:
        lines = read_secret_file(Path(text[1:])).split("\n")
    except TextError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return [line.strip() for line in lines if line.strip()] or [""]


def _add_shovel(api: ApiClient, options: argparse.Namespace) -> None:
    here = f"amqp:///{quote(options.vhost or '/', safe='', errors='surrogateescape')}"
    value: dict[str, Any] = {"src-delete-after": "queue-length" if options.once else None}
    for end, prefix in _SHOVEL_KEY_PREFIXES.items():
        value[f"{prefix}-uri"] = _single_uri_or_list(getattr(options, end) or [here])
        for option, key in (("queue", "queue"), ("exchange", "exchange"), ("key", "exchange-key")):
            value[f"{prefix}-{key}"] = getattr(options, f"{end}_{option}")
        if (address := getattr(options, f"{end}_address")) is not None:
            value |= {f"{prefix}-protocol": "amqp10", f"{prefix}-address": address}
        for other in ("queue", "address"):
            if value.get(f"{prefix}-{other}") is not None and value[f"{prefix}-exchange-key"] is not None:
                raise RequestError(f"--{end}-key is for an exchange: remove it, or --{end}-{other}")
    if not (options.to or options.set or getattr(options, "from")) and all(
        each is None for each in (options.to_queue, options.to_exchange, options.to_address, options.to_key)
    ):
        raise RequestError("name a destination: --to, --to-queue, --to-exchange or --to-address")
    _put_link_parameter(api, options, "shovel", value)
    if options.once:
        print_note(_ONCE_NOTE)


def _add_upstream(api: ApiClient, options: argparse.Namespace) -> None:
    if _put_link_parameter(api, options, "upstream", {"uri": _single_uri_or_list(options.uri)}):
        values = {"federation-upstream": options.name}
        line = warren_command("policies set NAME PATTERN", vhost=options.vhost or "/", values=values)
        command = api.same_cluster.command(line)
        print_note(f"a policy chooses what it federates: {command}")


def _add_bridge(api: ApiClient, options: argparse.Namespace) -> None:
    shared = {
        "qos": options.qos,
        "local-prefix": options.local_prefix,
        "remote-prefix": options.remote_prefix,
    }
    topics = [
        {"filter": each, "direction": direction, **without_unset(shared)}
        for direction in _DIRECTION_HELP
        for each in getattr(options, direction)
    ]
    if bool(topics) == ("topics" in dict(options.set)):
        raise RequestError("name the topics, either with --out, --in and --both, or with --set topics=JSON")
    _put_link_parameter(api, options, "bridge", {"uri": _single_uri_or_list(options.uri), "topics": topics})


def _put_link_parameter(
    api: ApiClient, options: argparse.Namespace, kind: str, value: dict[str, Any]
) -> bool:
    """Returns whether it is new."""
    vhost = options.vhost or "/"
    if not options.replace and options.name in fetch_link_names(api, kind, vhost):
        raise RequestError(f"the {kind} {options.name!r} exists: choose another name, or add --replace")
    body = {"value": without_unset(value) | dict(options.set)}
    is_new = api.put("parameters", COMPONENT_BY_KIND[kind], vhost, options.name, body=body)
    print_line(f"{kind} {options.name} {'added' if is_new else 'replaced'}")
    return is_new


def _single_uri_or_list(uris: list[str]) -> str | list[str]:
    return uris[0] if len(uris) == 1 else uris
