"""Writes the zone of this pod's machine to a file: zone.py SERVICE CREDENTIALS_DIRECTORY FILE.

A node works without a zone, so a failure is logged and does not keep it from starting.
"""

import http.client
import json
import os
import ssl
import sys
import time
from pathlib import Path

WAIT_S_MAX = 15
POLL_S = 0.3


def find_zone(service: str, credentials: Path) -> str:
    """Kubernetes adds a pod to the EndpointSlices a moment after the pod has got its address."""
    deadline = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < deadline:
        for endpoint in list_endpoints(service, credentials):
            if endpoint.get("nodeName") == os.environ["POD_HOST"]:
                return endpoint.get("zone", "")
        time.sleep(POLL_S)
    raise TimeoutError(f"the Service {service} does not list this pod")


def list_endpoints(service: str, credentials: Path) -> list[dict[str, str]]:
    namespace, token = ((credentials / name).read_text() for name in ("namespace", "token"))
    connection = http.client.HTTPSConnection(
        os.environ["KUBERNETES_SERVICE_HOST"],
        int(os.environ["KUBERNETES_SERVICE_PORT"]),
        timeout=5,
        context=ssl.create_default_context(cafile=credentials / "ca.crt"),
    )
    path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
    query = f"labelSelector=kubernetes.io/service-name%3D{service}"
    connection.request("GET", f"{path}?{query}", headers={"Authorization": f"Bearer {token}"})
    response = connection.getresponse()
    if response.status != 200:
        raise OSError(f"the API server answers {response.status} {response.reason} for {path}")
    return [endpoint for each in json.load(response)["items"] for endpoint in each.get("endpoints") or []]


if __name__ == "__main__":
    try:
        zone = os.environ["POD_ZONE"] or find_zone(sys.argv[1], Path(sys.argv[2]))
    except (OSError, ValueError, http.client.HTTPException) as error:
        print(f"the zone is unknown, so replicas are spread over machines only: {error}")
    else:
        Path(sys.argv[3]).write_text(zone)
        print(f"zone: {zone}" if zone else "the machine has no label topology.kubernetes.io/zone")
