"""How the nodes are run, so that a remedy names what their operator edits: settings, variables or Helm's values."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from node.config.settings import ENV_PREFIX


class Platform(Enum):
    SERVER = auto()
    CONTAINER = auto()
    POD = auto()  # of another chart, or of an operator
    CHART = auto()


class Deployment(NamedTuple):
    """The last three fields are for Warren's chart. Their defaults are placeholders, as in its values.yaml."""

    platform: Platform = Platform.SERVER
    full_name: str = "FULLNAME"
    namespace: str = "NAMESPACE"
    domain: str = "cluster.local"

    @property
    def is_chart(self) -> bool:
        return self.platform is Platform.CHART

    @property
    def is_server(self) -> bool:
        return self.platform is Platform.SERVER

    @property
    def is_in_kubernetes(self) -> bool:
        return self.platform in (Platform.POD, Platform.CHART)

    @property
    def restart(self) -> str:
        """The end of a sentence that changes a setting. A container that is only restarted keeps its variables."""
        match self.platform:
            case Platform.SERVER:
                return "and restart one node at a time."
            case Platform.CONTAINER:
                return "and recreate one container at a time."
            case Platform.POD:
                return "and replace one pod at a time."
            case Platform.CHART:
                return "and run `helm upgrade`."

    def spell(self, setting: str) -> str:
        if self.is_server:
            return setting
        return f"settings.{setting}" if self.is_chart else ENV_PREFIX + setting.upper()

    def assign(self, setting: str, value: str | bool) -> str:
        """As a line of TOML, a variable, or an argument of Helm's --set."""
        text = str(value).lower() if isinstance(value, bool) else value
        if not self.is_server:
            return f"{self.spell(setting)}={text}"
        return f"{setting} = {text}" if isinstance(value, bool) else f'{setting} = "{text}"'

    def kubectl(self, arguments: str) -> str:
        return f"`kubectl -n {self.namespace} {arguments}`"


def detect_deployment(variables: Mapping[str, str]) -> Deployment:
    """Only Warren's chart sets POD_ZONE_FILE. Its POD_SEEDS is FULLNAME-nodes.NAMESPACE.svc.DOMAIN:PORT."""
    if not variables.get("WARREN_IN_IMAGE"):
        return Deployment()
    if "POD_ZONE_FILE" not in variables:
        return Deployment(Platform.POD if "KUBERNETES_SERVICE_HOST" in variables else Platform.CONTAINER)
    match variables.get("POD_SEEDS", "").partition(":")[0].split(".", 3):
        case [service, namespace, "svc", domain]:
            return Deployment(Platform.CHART, service.removesuffix("-nodes"), namespace, domain)
        case _:
            return Deployment(Platform.CHART)
