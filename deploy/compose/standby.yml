# Makes the cluster of docker-compose.yml the standby of another one (docs/operations/standby.md):
#   STANDBY_OF=https://follower@east.example.com:15671 \
#     docker compose -f deploy/compose/docker-compose.yml -f deploy/compose/standby.yml up -d
# The folder `standby` beside this file has the user's password in `password` and the primary's CA in `ca.pem`, both
# readable for uid 5672. Set STANDBY_CA_FILE to nothing if a public CA has signed the primary's certificate.

x-standby: &standby
  environment:
    WARREN_STANDBY_OF: ${STANDBY_OF:?name the primary, as https://user@host:15671}
    WARREN_STANDBY_PASSWORD_FILE: /run/standby/password
    WARREN_STANDBY_CA_FILE: ${STANDBY_CA_FILE-/run/standby/ca.pem}
  volumes: ["./standby:/run/standby:ro"]
  # So that `up --wait` ends. The ports for clients refuse connections until the promotion.
  healthcheck:
    test: [CMD, warren-ready, --standby-ok]

services:
  n1: *standby
  n2: *standby
  n3: *standby
