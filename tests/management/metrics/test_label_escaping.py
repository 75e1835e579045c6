"""A name that is not UTF-8 does not break the metrics of all queues."""

import asyncio

from tests.management.api.client import ApiDriver


def test_bytes_that_are_not_utf8_are_escaped_in_labels() -> None:
    api = ApiDriver()
    api.use_real_status()
    assert api("POST", "definitions", {"queues": [{"vhost": "/", "name": "a\udc80"}]}).status == 204
    assert api("GET", "queues/%2F/a%80/messages").status == 200
    assert rb'queue="a\\x80"' in asyncio.run(api.request("GET", "../metrics/queues")).body
