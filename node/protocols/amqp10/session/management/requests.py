"""Finds the handler of a request, and words its result as HTTP does.

A request has its verb in `subject` and its path in `to`. The reply has the status in `subject`.
"""

import re
from collections.abc import Callable, Generator
from http import HTTPStatus
from typing import Any, Final

from node.errors import AccessRefused, AmqpError, InternalError, NotFound, PreconditionFailed, ResourceError
from node.limits import ARGUMENTS_BYTES_MAX
from node.protocols.amqp10.session.addresses import invalid_field
from node.protocols.amqp10.session.management import bindings, exchanges, queues, tokens
from node.protocols.amqp10.session.management.bodies import HandlerScript
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition, description_of
from node.protocols.amqp10.wire.sections import (
    Message,
    Properties,
    decode_message,
    encode_message,
    value_body,
)
from node.session.clients.sequencer import Sequencer

REQUEST_BYTES_MAX: Final = ARGUMENTS_BYTES_MAX
"""A request is decoded in one turn."""
_NULL_BODY: Final = encode_message(Message(body=value_body(None)))
"""RabbitMQ's Python client puts it before the properties."""

_HANDLERS_BY_PATH: Final[dict[re.Pattern[str], dict[str, Callable[..., HandlerScript]]]] = {
    re.compile("/queues/([^/?]*)"): {"GET": queues.get, "PUT": queues.put, "DELETE": queues.delete},
    re.compile("/queues/([^/?]*)/messages"): {"DELETE": queues.purge},
    re.compile("/exchanges/([^/?]*)"): {"PUT": exchanges.put, "DELETE": exchanges.delete},
    re.compile("/bindings"): {"POST": bindings.post},
    re.compile(r"/bindings\?(.*)"): {"GET": bindings.get},
    re.compile("/bindings/([^/?]*)"): {"DELETE": bindings.delete},
    re.compile("/auth/tokens"): {"PUT": tokens.put},
}
"""A handler gets the script, the body, and the groups of the pattern."""


def answer(script: Sequencer[Any], message: bytes) -> Generator[None, Any, bytes]:
    """Execute an encoded request, and return the encoded reply. Raises if the message cannot be read."""
    if len(message) > REQUEST_BYTES_MAX:
        raise Amqp10Error(Condition.MESSAGE_SIZE_EXCEEDED, f"a request can have {REQUEST_BYTES_MAX} bytes")
    request = decode_message(message.removeprefix(_NULL_BODY))
    try:
        status, body = yield from _handle(script, request)
    except InternalError:
        raise
    except AmqpError as error:
        error.drop_traceback()
        status, body = _status_of(error, request.properties.subject), description_of(error)
    reply = Message(
        properties=Properties(subject=str(status.value), correlation_id=request.properties.message_id),
        application_properties={"http:response": "1.1"},
        body=value_body(body),
    )
    return encode_message(reply)


def _handle(script: Sequencer[Any], request: Message) -> HandlerScript:
    verb, path = request.properties.subject, request.properties.to
    if not isinstance(verb, str) or not isinstance(path, str) or request.properties.reply_to != "$me":
        raise invalid_field("a request needs a verb in 'subject', a path in 'to', and '$me' in 'reply-to'")
    for pattern, handlers in _HANDLERS_BY_PATH.items():
        if match := pattern.fullmatch(path):
            if verb not in handlers:
                return HTTPStatus.METHOD_NOT_ALLOWED, f"this path takes {', '.join(handlers)}"
            return (yield from handlers[verb](script, request.value, *match.groups()))
    return HTTPStatus.NOT_FOUND, "there is no such path"


def _status_of(error: AmqpError, verb: object) -> HTTPStatus:
    """404 and 409 concern only what the path names: a binding whose queue is missing is a bad request."""
    match error, verb:
        case AccessRefused(), _:
            return HTTPStatus.FORBIDDEN
        case ResourceError(), _:
            return HTTPStatus.SERVICE_UNAVAILABLE
        case NotFound(), "GET" | "DELETE":
            return HTTPStatus.NOT_FOUND
        case PreconditionFailed(), "PUT":
            return HTTPStatus.CONFLICT
        case _:
            return HTTPStatus.BAD_REQUEST
