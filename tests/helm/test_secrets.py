"""No rendering changes a secret: Helm keeps those that it finds, and without access to the cluster a Job makes them."""

import json
import re
import runpy
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.helm.api_server import ApiServer, Json
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm

pytestmark = needs_helm

SECRETS = "/api/v1/namespaces/sales/secrets"


def render(*arguments: str) -> str:
    return helm("template", "shop", str(CHART), "--namespace=sales", "--no-hooks", *arguments)


def left_to_job(rendered: str) -> dict[str, Json]:
    manifests = [json.loads(json.loads(text)) for text in re.findall(r'- ("\{\\"apiVersion.*)', rendered)]
    return {each["metadata"]["name"]: each for each in manifests}


def run_job(server: ApiServer, mounts: Path, *, has_rights: bool = True) -> list[str]:
    def request(_credentials: Path, method: str, path: str, body: Json) -> int:
        status = server.answer(method, urlsplit(SECRETS + path), body)[0] if has_rights else 403
        return 201 if (method, status) == ("POST", 200) else status

    ensure = runpy.run_path(str(CHART / "files/make_secrets.py"))["ensure"]
    ensure.__globals__["request"] = request
    return [ensure(secret, mounts, mounts) for secret in left_to_job(render()).values()]


def test_rendering_gives_the_same_each_time_and_no_secret() -> None:
    rendered = render()
    assert rendered == render()
    assert not re.search(r"^kind: Secret$", rendered, re.MULTILINE)
    needed = set(re.findall(r"secretKeyRef:\n +name: (\S+)\n +key: (\S+)", rendered))
    made = {(name, key) for name, secret in left_to_job(rendered).items() for key in secret["stringData"]}
    assert needed == made != set()


def test_job_makes_only_what_the_values_leave_open() -> None:
    assert list(left_to_job(render("--set=auth.password=given"))) == ["shop-warren-cluster"]
    assert "shop-warren-secrets" not in render(
        "--set=auth.existingSecret=logins,cluster.existingSecret=nodes"
    )


def test_job_with_another_pod_has_another_name() -> None:
    """Kubernetes would refuse to apply it."""
    names = {re.findall(r"shop-warren-secrets-\w+", render(f"--set=image.tag={tag}"))[0] for tag in "ab"}
    assert len(names) == 2


def test_job_never_changes_the_data_of_a_secret(server: ApiServer, tmp_path: Path) -> None:
    earlier = {"metadata": {"name": "shop-warren-cluster"}, "stringData": {"secret": "of an earlier chart"}}
    server.objects[f"{SECRETS}/shop-warren-cluster"] = earlier
    run_job(server, tmp_path)
    login, cluster = data = [server.objects[f"{SECRETS}/shop-warren-{name}"] for name in ("auth", "cluster")]
    assert login["stringData"]["user"] == "warren"
    assert re.fullmatch("[A-Za-z0-9]{43}", login["stringData"]["password"])
    assert cluster["stringData"] == earlier["stringData"]
    assert cluster["metadata"]["annotations"]["argocd.argoproj.io/sync-options"] == "Prune=false"
    run_job(server, tmp_path)
    assert [server.objects[f"{SECRETS}/shop-warren-{name}"] for name in ("auth", "cluster")] == data


def test_job_without_rights_fails_only_if_a_secret_is_missing(server: ApiServer, tmp_path: Path) -> None:
    with pytest.raises(OSError, match="create it yourself with the keys password, user"):
        run_job(server, tmp_path, has_rights=False)
    for name in ("shop-warren-auth/user", "shop-warren-auth/password", "shop-warren-cluster/secret"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    assert all("keeps its data" in line for line in run_job(server, tmp_path, has_rights=False))


def test_installation_needs_no_job() -> None:
    objects = install().objects
    assert {"Secret/shop-warren-auth", "Secret/shop-warren-cluster"} <= set(objects)
    assert [name for name in objects if "secrets" in name] == []
