"""Requests to the HTTP API for tests that set headers, or look at the status and the headers of the response."""

import base64
import json
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse

from integration.harness import ANSWER_S_MAX, HOST, Node

LOGIN = {"Authorization": f"Basic {base64.b64encode(b'guest:guest').decode()}"}


def send(node: Node, method: str, path: str, body: object, headers: dict[str, str]) -> HTTPResponse:
    with closing(HTTPConnection(HOST, node.http, timeout=ANSWER_S_MAX)) as connection:
        connection.request(method, f"/api/{path}", body and json.dumps(body), LOGIN | headers)
        response = connection.getresponse()
        response.read()
        return response
