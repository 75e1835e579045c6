"""A name that is not UTF-8 does not break the metrics of all queues."""

import asyncio

from tests.management.api.client import Asking


def test_bytes_that_are_not_utf8_are_escaped_in_labels() -> None:
    ask = Asking()
    ask.tell_the_truth()
    assert ask("POST", "definitions", {"queues": [{"vhost": "/", "name": "a\udc80"}]}).status == 204
    assert ask("GET", "queues/%2F/a%80/messages").status == 200
    assert rb'queue="a\\x80"' in asyncio.run(ask.ask("GET", "../metrics/queues")).body
