"""Creates the chart's Secrets inside the cluster, and never changes the data of one that exists.

make_secrets.py CREDENTIALS_DIRECTORY MOUNTS_DIRECTORY SECRET...

Each SECRET is a manifest in JSON, in which an empty value stands for a random one. It needs only the standard library,
because it must run in whichever image the values name.
"""

import http.client
import json
import os
import secrets
import ssl
import string
import sys
from pathlib import Path
from typing import Any

RANDOM_CHARACTERS = 43
"""256 bits. Letters and digits need no escape in a URL."""
Json = dict[str, Any]


def ensure(secret: Json, credentials: Path, mounts: Path) -> str:
    """Returns what has happened. Raises OSError if the Secret is still missing."""
    name = secret["metadata"]["name"]
    values = {key: value or random_text() for key, value in secret["stringData"].items()}
    try:
        status = request(credentials, "POST", "", secret | {"stringData": values})
        if status == 201:
            return f"created the Secret {name}"
        if status == 409:
            # An earlier chart had it among its manifests, so Argo CD would prune it now.
            patch = {"metadata": {"annotations": secret["metadata"]["annotations"]}}
            request(credentials, "PATCH", f"/{name}", patch)
            return f"the Secret {name} exists, and keeps its data"
        problem = f"the API server answers {status}"
    except (OSError, http.client.HTTPException) as error:
        problem = str(error)
    if all((mounts / name / key).exists() for key in values):
        return f"the Secret {name} exists, and keeps its data"
    raise OSError(
        f"cannot create the Secret {name}: {problem}. Set rbac.create=true, or create it yourself "
        f"with the keys {', '.join(values)}"
    )


def random_text() -> str:
    return "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(RANDOM_CHARACTERS))


def request(credentials: Path, method: str, path: str, body: Json) -> int:
    namespace, token = ((credentials / name).read_text() for name in ("namespace", "token"))
    connection = http.client.HTTPSConnection(
        os.environ["KUBERNETES_SERVICE_HOST"],
        int(os.environ["KUBERNETES_SERVICE_PORT"]),
        timeout=15,
        context=ssl.create_default_context(cafile=credentials / "ca.crt"),
    )
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
    try:
        connection.request(method, f"/api/v1/namespaces/{namespace}/secrets{path}", json.dumps(body), headers)
        return connection.getresponse().status
    finally:
        connection.close()


if __name__ == "__main__":
    has_failed = False
    for manifest in sys.argv[3:]:
        try:
            print(ensure(json.loads(manifest), Path(sys.argv[1]), Path(sys.argv[2])))
        except OSError as failure:
            print(failure)
            has_failed = True
    sys.exit(has_failed)
