"""Values of the chart, the commands that render or install it, and the places of what it makes."""

from tests.helm.api_server import ApiServer, Json
from tests.helm.tool import CHART, helm

CASES = {
    "default": [],
    "one-node": ["--set", "replicaCount=1,cluster.replicas=1,podDisruptionBudget.enabled=false,spread=off"],
    "all": [
        "--set", "replicaCount=5,cluster.name=orders,cluster.replicas=5,cluster.shards=32,spread=hard",
        "--set", "settings.heartbeat_s=30,settings.log_level=debug",
        "--set", "persistence.size=100Gi,persistence.storageClass=fast,persistence.whenDeleted=Delete",
        "--set", "service.type=LoadBalancer,auth.existingSecret=logins,serviceAccount.name=broker",
        "--set", "cluster.existingSecret=nodes,definitions.existingConfigMap=shop-definitions",
        "--set", "tls.issuer.name=authority,tls.issuer.kind=ClusterIssuer,tls.hosts={mq.example.com}",
        "--set", "monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.labels.release=prometheus",
        "--set", "networkPolicy.enabled=true,networkPolicy.clients[0].namespaceSelector.matchLabels.team=shop",
        "--set", "networkPolicy.monitoring[0].namespaceSelector.matchLabels.team=watch,labels.team=mq",
        "--set", "networkPolicy.egress[0].to[0].ipBlock.cidr=10.8.0.0/16,settings.link_targets={*.example.com:5671}",
        "--set", "extraEnv[0].name=TZ,extraEnv[0].value=UTC",
        "--set", "extraVolumes[0].name=more,extraVolumes[0].configMap.name=more",
        "--set", "extraVolumeMounts[0].name=more,extraVolumeMounts[0].mountPath=/more",
        "--set", "tls.clientCertificates=true,tls.betweenNodes=true,settings.tls_login_from=distinguished_name",
        "--set", "oauth.existingConfigMap=shop-keys,settings.oauth_resource_server_id=shop",
        "--set", "settings.oauth_keys_file=/oauth/keys.json",
        "--set", "ingress.enabled=true,ingress.className=nginx,ingress.hosts={mq.example.com},ingress.annotations.a=1",
        "--set", "ingress.tls[0].secretName=mq,ingress.tls[0].hosts={mq.example.com}",
        "--set", "httpRoute.enabled=true,httpRoute.parentRefs[0].name=public,httpRoute.hostnames={mq.example.com}",
        "--set", "httpRoute.timeouts.request=0s",
        "--set", "tcpRoute.enabled=true,tcpRoute.parentRefs[0].name=public,tcpRoute.tls=true",
        "--set", "backup.schedule=0 3 * * *,backup.timeZone=UTC,backup.url=s3://mq/shop,backup.existingSecret=s3",
        "--set", "restore.backup=20260101T030000Z-3fa2,restore.existingClaim=backups,jobs.podAnnotations.mesh=false",
        "--set", "mqtt.enabled=true,mqtt.webSocket=true,settings.web_mqtt_origins={https://shop.example.com}",
        "--set", "service.webMqttsPort=443,service.nodePorts.mqtt=31883",
        "--set", "stomp.enabled=true,stomp.webSocket=true,service.webStompPort=80,service.nodePorts.stomps=31614",
        "--set", "stream.enabled=true,service.streamsPort=5443,service.nodePorts.stream=31552",
        "--set", "priorityClassName=high,persistence.annotations.backup=true,definitions.key=shop.json",
    ],
}  # fmt: skip
CONFIG_MAP = "/api/v1/namespaces/sales/configmaps/shop-warren-formation"
STATEFUL_SET = "/apis/apps/v1/namespaces/sales/statefulsets/shop-warren"
TO_S3 = "backup.schedule=@daily,backup.url=s3://mq/shop"


def render(*arguments: str) -> str:
    secret = ["--set", "auth.password=secret"]
    return helm(
        "template",
        "shop",
        str(CHART),
        "--namespace",
        "sales",
        "--kube-version",
        "1.31.0",
        *secret,
        *arguments,
    )


def release(server: ApiServer, action: str, *values: str) -> tuple[str, ...]:
    """The arguments that install or upgrade the release `shop` with these values."""
    where = ("--kube-apiserver", server.url, "--namespace", "sales", "--disable-openapi-validation")
    return (action, "shop", str(CHART), *where, *(part for value in values for part in ("--set", value)))


def pod_of(cron_job: Json) -> Json:
    return cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
