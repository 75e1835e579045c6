"""What `warren dev` prints: where to connect, and lines to try."""

import shlex
import sys
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path

from node.cli.dev.child import READY_S_MAX, Child
from node.cli.dev.directory import HOST
from node.cli.dev.optional_ports import OPTIONAL_PORTS
from node.cli.http_client import Request, Target, send_request
from node.cli.output import Item, format_count, printable
from node.cli.standby_report import advice_for_retired, role_line
from node.config.primary_urls import without_credentials
from node.config.settings import Config


def warren_invocation() -> str:
    """How the user calls the command `warren` from where they stand."""
    script = Path(sys.argv[0])
    if script.name == "warren":
        return shlex.quote(sys.argv[0])
    return f"{shlex.quote(sys.executable)} -m node"


def serve_line(child: Child) -> str:
    """The line that starts a node by hand."""
    return f"{warren_invocation()} serve --config {shlex.quote(str(child.file))}"


def welcome(children: list[Child], took_s: float) -> str:
    first, last = children[0].config, children[-1].config
    lines = [
        _ready_line(children, took_s),
        *_other_site_lines(first),
        "",
        "connect  " + "\n         ".join(_amqp_lines(children)),
        _management_ui_line(first),
        *_optional_port_lines(children),
        *_tls_lines(children),
        "",
        f"try      send through {first.name}, take it from {last.name}, look at the cluster:",
        _example_command(first, "queues declare hello"),
        _example_command(first, "publish hello hi"),
        _example_command(last, "get hello --ack"),
        _example_command(first, "status"),
        "",
        "restart  a node that died:",
        *[f"  {serve_line(child)}" for child in children],
        "",
        f"grow     {warren_invocation()} dev --add --data {shlex.quote(str(first.data.parent))}",
        "",
        "Ctrl-C ends the cluster; the data stays.",
    ]
    return "\n".join(lines)


def welcome_without_service(children: list[Child], site: Item, took_s: float) -> str:
    """Of a standby, or of a retired cluster."""
    first = children[0].config
    lines = [_ready_line(children, took_s), *role_lines(site)]
    if site["role"] == "standby":
        primary = site["following"]["primary"]
        lines += [
            "",
            "connect  " + "\n         ".join(["only after a promotion:", *_amqp_lines(children)]),
            f"page     http://{first.http}  with an administrator of the primary",
            *_optional_port_lines(children),
            *_tls_lines(children),
            "",
            "try      send to the primary, look at the copy, switch, take the message here:",
            f"  {warren_invocation()} queues declare hello --url {primary}",
            f"  {warren_invocation()} publish hello hi --url {primary}",
            _example_command(first, "standby status"),
            _example_command(first, "standby promote"),
            _example_command(first, "get hello --ack"),
            "",
            f"back     start the old primary again with --standby-of http://{first.http}, and promote it",
        ]
    return "\n".join([*lines, "", "Ctrl-C ends the cluster; the data stays."])


def role_lines(site: Item) -> list[str]:
    lines = [f"role     {role_line(site)}"]
    if site["role"] == "retired":
        lines.append(f"         {advice_for_retired(site['retirement'])}")
    elif site["role"] == "standby" and site["following"]["error"]:
        lines.append(f"error    {site['following']['error']}")
    return [printable(line) for line in lines]


def _ready_line(children: list[Child], took_s: float) -> str:
    data = children[0].config.data.parent
    return f"ready    {format_count(len(children), 'node')} after {took_s:.1f} s, data in {data}"


def _other_site_lines(config: Config) -> list[str]:
    if not config.standby_of:
        return []
    other = without_credentials(config.standby_of[0])
    return [f"role     primary, since it has data; it follows {other} after a planned switch to that"]


def _amqp_lines(children: list[Child]) -> list[str]:
    return [f"{amqp_url(child.config)}  {child.config.name}" for child in children]


def _management_ui_line(config: Config) -> str:
    """The address of the management page, or how to get the page if the node has none."""
    url = f"http://{config.http}"
    response = send_request(Target.parse(url, "http"), Request("GET", "/"), timeout_s=READY_S_MAX)
    if response.status == HTTPStatus.NOT_FOUND:
        return "page     not built: install npm, then install Warren again (in a clone: make page)"
    return f"page     {url}  user guest, password guest"


def _optional_port_lines(children: list[Child]) -> Iterator[str]:
    for protocol, needs_login in {port.protocol: port.needs_login for port in OPTIONAL_PORTS}.items():
        rows = [
            "  ".join([*urls, child.name]) for child in children if (urls := _urls(protocol, child.config))
        ]
        if rows:
            login = "user guest, password guest" + ("" if needs_login else ", or no login")
            yield f"{protocol:<9}" + "\n         ".join([*rows, login])


def _urls(protocol: str, config: Config) -> list[str]:
    ports = [port for port in OPTIONAL_PORTS if port.protocol == protocol]
    forms = {port.setting: port.url for port in ports} | {port.tls_setting: port.tls_url for port in ports}
    return [form.format(address.port) for name, form in forms.items() if (address := getattr(config, name))]


def _tls_lines(children: list[Child]) -> list[str]:
    """Where clients find TLS, and what they need for it."""
    first = children[0].config
    if first.amqps is None:
        return []
    urls = [
        f"amqps://guest:guest@localhost:{child.config.amqps.port}" for child in children if child.config.amqps
    ]
    return ["with TLS " + "\n         ".join([*urls, f"clients trust {first.tls_ca_file}"])]


def amqp_url(config: Config) -> str:
    return f"amqp://guest:guest@{HOST}:{config.amqp.port}"


def _example_command(config: Config, arguments: str) -> str:
    return f"  {warren_invocation()} {arguments} --url http://{config.http}"
