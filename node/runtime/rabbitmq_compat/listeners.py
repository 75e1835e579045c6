"""Translates the keys of rabbitmq.conf that open and close ports. Each listener becomes an address of a setting."""

from itertools import count
from typing import Final

from node.config.addresses import Address, parse_address, parse_addresses
from node.config.rabbitmq_plugins import PLUGIN_PORTS, WEB_PLUGIN_PORTS
from node.config.settings import ConfigError
from node.runtime.protocols import LISTENER_SETTINGS
from node.runtime.rabbitmq_compat.conf_keys import NODE_IP_VARIABLE, ConfEntry
from node.runtime.rabbitmq_compat.keys import Keys, Setting
from node.runtime.rabbitmq_compat.restrictions import unsupported_key_error

_ALL_INTERFACES: Final = "0.0.0.0"  # noqa: S104 - where RabbitMQ listens unless a key names a host
_USUAL_PORTS: Final = {"amqp": 5672, "http": 15672, "metrics": 15692}


def translate_listeners(keys: Keys) -> None:
    """Raises ConfigError."""
    closings = {"amqp": _amqp(keys), "http": _management(keys), "metrics": _prometheus(keys)}
    if entry := keys.take_flag("proxy_protocol"):
        keys.put("proxy_protocol_from", "0.0.0.0/0,::/0", entry)
    for protocol in PLUGIN_PORTS:
        _plugin(keys, protocol)
    for web in WEB_PLUGIN_PORTS:
        _web_plugin(keys, web)
    for setting, closing in closings.items():
        if closing is not None and setting not in keys.settings:
            _keep_on_loopback(keys, setting, closing)


def _amqp(keys: Keys) -> ConfEntry | None:
    """Returns the entry that closes the usual plain port, if one does."""
    plain, closing = _take_list(keys, "listeners.tcp")
    if host := keys.remaining.pop(NODE_IP_VARIABLE, None):
        for each in plain:
            if parse_address(each.value).host not in (_ALL_INTERFACES, host.value):
                keys.notes.append(f"{each.entry.origin} keeps only its port: {host.name} sets the address")
        ports = [parse_address(each.value).port for each in plain] or [5672]
        plain = [_listener(f"{host.value}:{port}", host) for port in ports]
    _put(keys, "amqp", plain)
    protected, tls_closing = _take_list(keys, "listeners.ssl")
    certificate = keys.remaining.get("ssl_options.certfile")
    if certificate and not certificate.source and not protected and not tls_closing:
        protected = [_listener("5671", certificate)]  # the variable alone opens this port
    _put(keys, "amqps", protected)
    return closing


def _management(keys: Keys) -> ConfEntry | None:
    """As `_amqp`. The keys `management.listener.*` are the older form. They have TLS if one of them says so."""
    plain = _take_port_and_ip(keys, "management.tcp", 15672)
    protected: list[Setting] = []
    if tls := keys.take_flag("management.listener.ssl"):
        protected = [_listener("15672", tls)]
        protected = _take_port_and_ip(keys, "management.listener", 15672, protected)
    else:
        plain = _take_port_and_ip(keys, "management.listener", 15672, plain)
    if "management.ssl.port" in keys.remaining or tls:
        protected = _take_port_and_ip(keys, "management.ssl", 15671, protected)
    elif (host := keys.remaining.get("management.ssl.ip")) and not plain:
        raise unsupported_key_error(host, "management.ssl.port is missing")
    further, _ = _take_list(keys, "management.listeners.tcp")
    if further and not plain and not protected:
        plain = [_listener("15672", further[0].entry)]
    _put(keys, "http", plain + further)
    _put(keys, "https", protected + _take_list(keys, "management.listeners.ssl")[0])
    return protected[0].entry if protected else None


def _prometheus(keys: Keys) -> ConfEntry | None:
    """As `_amqp`."""
    closing = keys.take_value("prometheus.tcp.listener", "none")
    plain = [] if closing else _take_single(keys, "prometheus.tcp", 15692, [])
    protected: list[Setting] = []
    if "prometheus.ssl.port" in keys.remaining:
        protected = _take_port_and_ip(keys, "prometheus.ssl", 15691)
    if protected and not closing:
        closing = protected[0].entry
    further, _ = _take_list(keys, "prometheus.listeners.tcp")
    if further and not plain and not closing:
        plain = [_listener("15692", further[0].entry)]
    _put(keys, "metrics", plain + further)
    protected += _take_list(keys, "prometheus.listeners.ssl")[0]
    if protected and (guard := keys.take_flag("prometheus.ssl.fail_if_no_peer_cert")):
        keys.notes.append(
            f"{guard.origin} keeps the port for metrics with TLS closed, because Warren asks for no certificate "
            "there: to open it without that restriction, remove the key"
        )
    else:
        _put(keys, "metrics_tls", protected)
    return closing


def _plugin(keys: Keys, protocol: str) -> None:
    """The keys count only with their plugin."""
    if plugin := keys.plugin_of(protocol):
        plain, closing = _take_list(keys, f"{protocol}.listeners.tcp")
        if not plain and not closing:
            plain = [_listener(str(PLUGIN_PORTS[protocol]), plugin)]
        _put(keys, protocol, plain)
        _put(keys, f"{protocol}s", _take_list(keys, f"{protocol}.listeners.ssl")[0])
        _check_proxy_protocol(keys, protocol, plugin)


def _web_plugin(keys: Keys, web: str) -> None:
    port, tls_port = WEB_PLUGIN_PORTS[web]
    if plugin := keys.plugins.get(f"rabbitmq_{web}"):
        if not keys.take_value(f"{web}.tcp.listener", "none"):
            usual = _listener(str(port), plugin)
            if web == "web_stomp" and "web_stomp.tcp.port" not in keys.remaining:
                older = keys.remaining.pop("web_stomp.port", None)
                usual = _listener(older.value, older) if older else usual
            _put(keys, web, _take_single(keys, f"{web}.tcp", port, [usual]))
        if not keys.take_value(f"{web}.ssl.listener", "none"):
            _put(keys, f"{web}s", _take_single(keys, f"{web}.ssl", tls_port, []))
        _check_proxy_protocol(keys, web, plugin)


def _check_proxy_protocol(keys: Keys, prefix: str, plugin: ConfEntry) -> None:
    wanted = keys.take_value(f"{prefix}.proxy_protocol", "true")
    if (wanted is None) == ("proxy_protocol_from" in keys.settings):
        keys.notes.append(
            f"{(wanted or plugin).source}: {prefix}.proxy_protocol cannot differ from proxy_protocol, which "
            "counts for all ports: list the proxies in proxy_protocol_from"
        )


def _take_list(keys: Keys, key: str) -> tuple[list[Setting], ConfEntry | None]:
    """The listeners `key.NAME`, and the entry `key = none` if that counts.

    As in RabbitMQ, `none` goes before the listeners of rabbitmq.conf, and a list in Erlang's terms before both.
    """
    written = [each for each in keys.entries if each.key == key or each.key.startswith(f"{key}.")]
    closing, entries = keys.take_none(key), keys.take(rf"{key}\..+")
    terms = [each for each in written if each.source and each.name != each.key]
    if decisive := terms[-1] if terms else closing:
        for each in filter(None, [*entries, closing]):
            if each.source and each.origin != decisive.origin:
                keys.notes.append(f"{each.origin} has no effect: {decisive.origin} goes first")
        entries = [each for each in entries if not each.source or each.origin == decisive.origin]
    for variable in [each for each in entries if not each.source]:
        for each in written:
            if each.key == variable.key and each.value != variable.value:
                keys.notes.append(f"{each.origin} has no effect: {variable.origin} goes first")
    unix = [each for each in entries if each.value.startswith(("unix:", "local:")) and "/" in each.value]
    if unix and unix == entries:
        raise ConfigError(
            f"{unix[0].origin}: Warren has no Unix sockets: add a listener such as 127.0.0.1:PORT"
        )
    keys.notes += [f"{each.origin} has no effect: Warren has no Unix sockets" for each in unix]
    # The node names its first address to tools. That of a variable goes first, then that for all interfaces.
    entries.sort(key=lambda each: (bool(each.source), ":" in each.value))
    listeners = [_listener(each.value, each) for each in entries if each not in unix]
    return listeners, closing if closing == decisive else None


def _take_single(keys: Keys, prefix: str, default_port: int, usual: list[Setting]) -> list[Setting]:
    """One listener at most: that of `prefix.listener`, else of `prefix.port` and `prefix.ip`, else the usual one."""
    if entry := keys.remaining.pop(f"{prefix}.listener", None):
        return [_listener(entry.value, entry)]
    return _take_port_and_ip(keys, prefix, default_port, usual)[-1:]


def _take_port_and_ip(
    keys: Keys, prefix: str, default_port: int, known: list[Setting] | None = None
) -> list[Setting]:
    """Add the listener of these two keys to the `known` one, or complete that if it lacks what they name.

    What is not named is as in the known one, so a port never undoes an address.
    """
    known = known or []
    port, host = keys.remaining.pop(f"{prefix}.port", None), keys.remaining.pop(f"{prefix}.ip", None)
    if not (entry := port or host):
        return known
    last = parse_address(known[-1].value) if known else Address(_ALL_INTERFACES, default_port)
    added = _listener(f"{host.value if host else last.host}:{port.value if port else last.port}", entry)
    has_own_port = port is not None and any(each.entry.key.endswith(".port") for each in known)
    has_own_host = host is not None and last.host != _ALL_INTERFACES
    return [*known, added] if has_own_port or has_own_host else [added]


def _listener(text: str, entry: ConfEntry) -> Setting:
    try:
        if "," in text:
            raise ValueError(f"{text!r} is not one address: give each listener a key of its own")
        return Setting(str(parse_address(text if ":" in text else f"{_ALL_INTERFACES}:{text}")), entry)
    except ValueError as error:
        raise ConfigError(f"{entry.origin}: {error}") from None


def _put(keys: Keys, setting: str, listeners: list[Setting]) -> None:
    """A message about the setting names the keys of all its listeners."""
    if listeners:
        first = listeners[0].entry
        names = [each.name if each.source == first.source else each.origin for _, each in listeners]
        entry = first._replace(name=", ".join(dict.fromkeys(names)))
        keys.put(setting, ",".join(each.value for each in listeners), entry)


def _keep_on_loopback(keys: Keys, setting: str, closing: ConfEntry) -> None:
    """A node always has this plain port, for its tools and health checks. A listener with TLS may have its number."""
    taken = {
        address.port
        for name in LISTENER_SETTINGS
        if name in keys.settings
        for address in parse_addresses(keys.settings[name].value)
    }
    port = next(port for port in count(_USUAL_PORTS[setting]) if port not in taken)
    keys.put(setting, f"127.0.0.1:{port}", closing)
    if closing.value == "none":
        keys.notes.append(f"{closing.origin}: port {port} stays open, but only on 127.0.0.1")
