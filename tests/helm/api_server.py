"""As much of a Kubernetes API server as Helm needs to install, upgrade and uninstall.

It keeps objects, and nobody acts on them. Only with a server do charts see what is installed: in `helm template`
their `lookup` finds nothing.
"""

import json
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self
from urllib.parse import parse_qs, urlsplit

from google.protobuf import empty_pb2, unknown_fields

Json = dict[str, Any]

KINDS = {
    "v1": {
        "configmaps": "ConfigMap",
        "persistentvolumeclaims": "PersistentVolumeClaim",
        "secrets": "Secret",
        "services": "Service",
        "serviceaccounts": "ServiceAccount",
    },
    "apps/v1": {"statefulsets": "StatefulSet"},
    "batch/v1": {"jobs": "Job", "cronjobs": "CronJob"},
    "rbac.authorization.k8s.io/v1": {"roles": "Role", "rolebindings": "RoleBinding"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
    "networking.k8s.io/v1": {"networkpolicies": "NetworkPolicy"},
}
"""Version of the API to resource to kind; all of them live in namespaces."""


def merge(target: Json, patch: Json) -> Json:
    """Apply a patch as Kubernetes does: lists of things with names are merged by name, other lists are replaced."""
    result = dict(target)
    for key, value in patch.items():
        if key.startswith("$"):
            continue
        old = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            result[key] = merge(old or {}, value)
        elif old and value and isinstance(value[0], dict) and "name" in value[0]:
            named = {item["name"]: item for item in old}
            for item in value:
                named[item["name"]] = merge(named.get(item["name"], {}), item)
            result[key] = list(named.values())
        else:
            result[key] = value
    return result


class _HttpServer(ThreadingHTTPServer):
    request_queue_size = 128  # Helm connects for all objects at once, and a dropped SYN costs a second


class ApiServer:
    """Serves on a port of its own while it is entered. `objects` maps the path of each object to it."""

    def __init__(self) -> None:
        self.objects: dict[str, Json] = {}
        server = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"  # an installation makes about 90 requests
            wbufsize = -1  # the head and the body leave together
            disable_nagle_algorithm = True

            def answer(self) -> None:
                size = int(self.headers.get("Content-Length", 0))
                body = _decode(self.rfile.read(size))
                is_apply = self.headers.get("Content-Type", "").startswith("application/apply-patch")
                code, answer = server.answer("APPLY" if is_apply else self.command, urlsplit(self.path), body)
                data = json.dumps(answer).encode()
                self.send_response_only(code)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            def log_message(self, *_arguments: object) -> None:
                """Say nothing."""

        for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
            setattr(Handler, f"do_{method}", Handler.answer)
        self._http = _HttpServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._http.server_port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._http.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self._http.shutdown()
        self._http.server_close()

    def answer(self, method: str, url: Any, body: Json) -> tuple[int, Json]:
        """Answer one request with a code and an object. The method APPLY is the server-side apply of Helm 4."""
        path = url.path
        if "/namespaces/" not in path:
            return self._describe(path)
        if method == "POST":
            path = f"{path}/{body['metadata']['name']}"
            if path in self.objects:
                return 409, _failure("AlreadyExists", 409)
        elif path not in self.objects and method != "APPLY":
            # The path of a list: objects lie one name below.
            if method == "GET" and path.count("/") == (5 if path.startswith("/api/") else 6):
                return 200, self._list(path, parse_qs(url.query).get("labelSelector", [""])[0])
            return 404, _failure("NotFound", 404)
        if method == "DELETE":
            del self.objects[path]
            return 200, {"kind": "Status", "apiVersion": "v1", "status": "Success"}
        if method != "GET":
            self.objects[path] = merge(self.objects[path], body) if method == "PATCH" else body
        return 200, self.objects[path]

    def _describe(self, path: str) -> tuple[int, Json]:
        """Say which versions, groups and kinds there are."""
        groups = [version.split("/") for version in KINDS if "/" in version]
        answers: dict[str, Json] = {
            "/version": {"major": "1", "minor": "31", "gitVersion": "v1.31.0"},
            "/api": {"kind": "APIVersions", "versions": ["v1"]},
            "/apis": {
                "kind": "APIGroupList",
                "groups": [
                    {"name": name, "versions": [{"groupVersion": f"{name}/{version}", "version": version}],
                     "preferredVersion": {"groupVersion": f"{name}/{version}", "version": version}}
                    for name, version in groups
                ],
            },
        }  # fmt: skip
        for version, kinds in KINDS.items():
            answers[f"/{'apis' if '/' in version else 'api'}/{version}"] = {
                "kind": "APIResourceList",
                "groupVersion": version,
                "resources": [
                    {
                        "name": name,
                        "singularName": "",
                        "namespaced": True,
                        "kind": kind,
                        "verbs": ["get", "list"],
                    }
                    for name, kind in kinds.items()
                ],
            }
        return (200, answers[path]) if path in answers else (404, _failure("NotFound", 404))

    def _list(self, path: str, selector: str) -> Json:
        wanted = dict(part.split("=") for part in selector.split(",") if part)
        items = [
            item
            for name, item in self.objects.items()
            if name.rpartition("/")[0] == path
            and wanted.items() <= item["metadata"].get("labels", {}).items()
        ]
        return {"kind": "SecretList", "apiVersion": "v1", "metadata": {}, "items": items}


def _decode(body: bytes) -> Json:
    """Newer Helms send the Secret in which they record a release, and the options of its deletion, as protobuf."""
    if not body.startswith(b"k8s\0"):
        return json.loads(body) if body else {}
    envelope = dict(_fields(body[4:]))
    if dict(_fields(envelope[1]))[2] != b"Secret":
        return {}
    secret = _fields(envelope[2])
    metadata = _fields(dict(secret)[1])
    labels = {key: value.decode() for key, value in _map(metadata, 11).items()}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": dict(metadata)[1].decode(), "labels": labels},
        "data": {key: b64encode(value).decode() for key, value in _map(secret, 2).items()},
    }


def _fields(message: bytes) -> list[tuple[int, Any]]:
    fields = unknown_fields.UnknownFieldSet(empty_pb2.Empty.FromString(message))
    return [(field.field_number, field.data) for field in fields]


def _map(fields: list[tuple[int, Any]], number: int) -> dict[str, bytes]:
    entries = [dict(_fields(data)) for each, data in fields if each == number]
    return {entry[1].decode(): entry[2] for entry in entries}


def _failure(reason: str, code: int) -> Json:
    return {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": code}
