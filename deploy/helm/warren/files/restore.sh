# Fills an empty volume from a backup, unless the cluster runs already: restore URL ARGUMENTS...
# A pod that comes later, or has lost its volume, gets newer data from the other nodes.
# As for Kubernetes' own probes, the certificate is not verified: the request carries no secret.
probe='import ssl, sys, urllib.request as r
tls = ssl.create_default_context()
tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
r.build_opener(r.ProxyHandler({}), r.HTTPSHandler(context=tls)).open(sys.argv[1], timeout=10)'
if python3 -c "$probe" "$1/health/ready" 2>/dev/null; then
  echo "the cluster is running: nothing is restored"
  exit 0
fi
exec docker-entrypoint.sh restore "${@:2}"
