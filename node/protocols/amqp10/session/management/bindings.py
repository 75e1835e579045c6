"""The requests below /bindings. The path of a binding names its arguments by a digest, which is empty without any."""

from collections.abc import Generator
from hashlib import blake2b
from http import HTTPStatus
from typing import Any

from node.broker.argument_tables import decode_table, encode_table
from node.broker.metadata.records import BindingRecord
from node.protocols.amqp10.session.addresses import check_one_line, decode_name, encode_name, invalid_field
from node.protocols.amqp10.session.arguments import to_map
from node.protocols.amqp10.session.management.bodies import HandlerScript, read_fields, read_name
from node.session.clients.sequencer import Sequencer
from node.session.topology import declare


def post(script: Sequencer[Any], body: Any) -> HandlerScript:
    fields = read_fields(body, source="", destination_queue="", destination_exchange="", binding_key="")
    queue, exchange = fields["destination_queue"], fields["destination_exchange"]
    if bool(queue) == bool(exchange):
        raise invalid_field("a binding needs either 'destination_queue' or 'destination_exchange'")
    ends = check_one_line(fields["source"]), check_one_line(queue or exchange)
    binding = BindingRecord(
        script.session.vhost, *ends, not queue, fields["binding_key"], fields["arguments"]
    )
    yield from declare.bind(script, binding)
    return HTTPStatus.NO_CONTENT, None


def get(script: Sequencer[Any], _body: Any, query: str) -> HandlerScript:
    named, _ = _parse(script.session.vhost, query.replace("+", " ").split("&"))
    yield from declare.check_binding_access(script, named)
    found = yield from _find_ignoring_arguments(script, named)
    return HTTPStatus.OK, [_describe(binding) for binding in found]


def delete(script: Sequencer[Any], _body: Any, segment: str) -> HandlerScript:
    named, digest = _parse(script.session.vhost, segment.split(";"))
    yield from declare.check_binding_access(script, named)
    for binding in (yield from _find_ignoring_arguments(script, named)) if digest else [named]:
        if _digest(binding) == digest:
            yield from declare.unbind(script, binding)
    return HTTPStatus.NO_CONTENT, None


def _parse(vhost: str, parameters: list[str]) -> tuple[BindingRecord, str]:
    """The binding without its arguments, and their digest."""
    given = dict(each.partition("=")[::2] for each in parameters)
    digest, kind = given.pop("args", ""), "dste" if "dste" in given else "dstq"
    if given.keys() != {"src", kind, "key"}:
        raise invalid_field("a binding is named by 'src', 'key', and either 'dstq' or 'dste'")
    ends = read_name(given["src"]), read_name(given[kind])
    return BindingRecord(vhost, *ends, kind == "dste", decode_name(given["key"]), {}), digest


def _find_ignoring_arguments(
    script: Sequencer[Any], named: BindingRecord
) -> Generator[None, Any, list[BindingRecord]]:
    yield from script.barrier()
    wanted = (named.to_exchange, named.destination, named.routing_key)
    keys = script.session.node.metadata.topology.bindings_from(named.vhost, named.source)
    return [named._replace(arguments=decode_table(key[3])) for key in keys if key[:3] == wanted]


def _digest(binding: BindingRecord) -> str:
    return blake2b(encode_table(binding.arguments), digest_size=12).hexdigest() if binding.arguments else ""


def _describe(binding: BindingRecord) -> dict[str, Any]:
    kind = "exchange" if binding.to_exchange else "queue"
    source, destination, key = map(encode_name, (binding.source, binding.destination, binding.routing_key))
    return {
        "source": binding.source,
        f"destination_{kind}": binding.destination,
        "binding_key": binding.routing_key,
        "arguments": to_map(binding.arguments),
        "location": f"/bindings/src={source};dst{kind[0]}={destination};key={key};args={_digest(binding)}",
    }
