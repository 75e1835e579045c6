"""What the last release offered, and this one has removed on purpose."""

REMOVALS: dict[str, str] = {
    "tls_authority_file": r"tls.authority.file",
    "cluster_authority_file": r"cluster.authority.file",
    "oauth_authority_file": r"oauth.authority.file",
    "rejoin": r"( |--|\.settings\.)rejoin\b",
    "8 Mbit": r"^value \w+=(\.125GiB|134_217_728|\+134217728|134217728\.5|1Gibit|1EiB|128MiB # note)$",
    "WARREN_PORT": r"^value WARREN_(AMQP_)?PORT=5672$",
    "settings.port": r"^helm \.settings\.\S*service_host",
    "persistence.whenScaled": r"^helm \.persistence\.whenScaled ",
    "warren queues continue": r"^\w+ warren queues continue\b",
    "--take": r"^flag warren get --take$",
    "--state held": r"^choice warren .* --state held$",
    "warren status --http": r"^flag warren status --http ",
    "definitions_replace_guest": r"(?i)definitions.replace.guest",
    "/api/news": r"GET /api/news\b",
    "silent": r"^field GET /api/log \.silent\b",
    "by_chance": r"^field POST /api/exchanges/\S+/route \.by_chance\b",
    "is_cut": r"^field GET /api/vhosts/\S+/topology \.is_cut\b",
}
"""The name under which the changelog announces it -> a pattern for its lines in the recorded surface."""
