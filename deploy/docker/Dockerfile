# make image, or: make page && docker build -f deploy/docker/Dockerfile -t warren:dev .
#
# The base is Debian's, and Python is conda-forge's. Where images cannot be pulled, deploy/docker/make-base.sh makes the
# two that are named here.
# The layers are ordered by how often they change: after a change of Python code, only the last few are built again.
ARG BASE=debian:bookworm-slim
ARG MICROMAMBA=mambaorg/micromamba:2

FROM ${MICROMAMBA} AS micromamba

FROM ${BASE} AS runtime
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && apt-get clean \
    && rm -rf /var/lib/apt/lists/* /var/cache/debconf/*-old /var/log/apt /var/log/dpkg.log \
        /usr/share/doc/* /usr/share/man/* \
    && groupadd --system --gid 5672 warren \
    && useradd --system --uid 5672 --gid warren --home-dir /data --shell /usr/sbin/nologin warren \
    && groupadd --system --gid 999 rabbitmq \
    && useradd --system --uid 999 --gid rabbitmq --home-dir /var/lib/rabbitmq --shell /usr/sbin/nologin rabbitmq \
    && usermod --append --groups rabbitmq warren \
    && install -d -o warren -g warren -m 1777 /data \
    && install -d -o rabbitmq -g rabbitmq -m 1777 /var/lib/rabbitmq /etc/rabbitmq /etc/rabbitmq/conf.d

FROM runtime AS tools
LABEL warren.stage=builder
RUN apt-get update \
    && apt-get install -y --no-install-recommends gcc libc6-dev \
    && rm -rf /var/lib/apt/lists/*
# Extra CA certificates for the build stay in this stage.
COPY deploy/docker/trust/ /usr/local/share/ca-certificates/
COPY --from=micromamba /bin/micromamba /usr/local/bin/
# For a mirror of conda-forge: --build-arg CONDA_CHANNEL=URL
ARG CONDA_CHANNEL=conda-forge
RUN update-ca-certificates \
    && micromamba create --yes --quiet --root-prefix /var/cache/micromamba --prefix /opt/python --always-copy \
        --ssl-verify /etc/ssl/certs/ca-certificates.crt --override-channels --channel "$CONDA_CHANNEL" python=3.15 'python_abi=*=*_cp315'

FROM tools AS python
COPY deploy/docker/trim-python.sh /
RUN bash /trim-python.sh /opt/python

FROM tools AS builder
# For another package index: --build-arg PIP_INDEX_URL=...
ARG PIP_INDEX_URL
ENV PIP_CERT=/etc/ssl/certs/ca-certificates.crt PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 \
    PIP_DEFAULT_TIMEOUT=120 PIP_ROOT_USER_ACTION=ignore
COPY requirements.lock /
RUN sed "/^# Developers' tools/,\$d" /requirements.lock > /requirements.txt \
    && /opt/python/bin/python3 -m venv /opt/warren \
    && chmod go-w /opt/warren/bin/[Aa]ctivate* \
    && /opt/warren/bin/pip install --quiet --no-compile --only-binary=:all: --require-hashes -r /requirements.txt
# The command `warren` and the compiled parts are made without the rest of the code. The installation is editable, so
# it finds the code that the last stage puts beside them.
WORKDIR /opt/warren/src
COPY pyproject.toml LICENSE ./
COPY node/__init__.py node/
COPY cluster/transport/_codec.pyx cluster/transport/
COPY node/broker/exchanges/_rendezvous.pyx node/broker/exchanges/
COPY node/broker/metadata/_fields.pyx node/broker/metadata/
COPY node/message/_codec.pyx node/message/_stored_form.pxi node/message/
COPY node/protocols/amqp091/wire/_codec.pyx node/protocols/amqp091/wire/
COPY node/protocols/amqp10/wire/_codec.pyx node/protocols/amqp10/wire/*.pxi node/protocols/amqp10/wire/
COPY node/protocols/stream/wire/_codec.pyx node/protocols/stream/wire/*.pxi node/protocols/stream/wire/
COPY node/broker/queues/fanout/_loops.pyx node/broker/queues/fanout/
COPY node/broker/queues/state/_digests.pyx node/broker/queues/state/_parked.pyx node/broker/queues/state/
COPY node/session/publishing/_sorter.pyx node/session/publishing/
COPY node/storage/journal/_blocks.pyx node/storage/journal/_record.pyx node/storage/journal/_write_loop.pyx node/storage/journal/
COPY node/system/_swap.pyx node/system/
# Strip the debug symbols from the wheels, and remove the build tools. Only backups in S3 use botocore and what it
# imports: these get no bytecode, and botocore keeps only the models of S3 and of the services that give credentials.
# Of websockets, a node imports only the sans-IO layer, and of ldap3 none of the servers' schemas. No model is one of
# pydantic 1, and nothing reads the libraries' type stubs, or the sources of their compiled parts. Of cffi, only the
# compiled part is imported.
RUN touch README.md cluster/__init__.py cluster/transport/__init__.py node/message/__init__.py node/protocols/__init__.py node/protocols/amqp091/__init__.py node/protocols/amqp091/wire/__init__.py \
        node/protocols/amqp10/__init__.py node/protocols/amqp10/wire/__init__.py node/protocols/stream/__init__.py node/protocols/stream/wire/__init__.py \
        node/broker/__init__.py node/broker/metadata/__init__.py node/session/__init__.py node/session/publishing/__init__.py node/storage/__init__.py node/storage/journal/__init__.py \
    && /opt/warren/bin/pip install --quiet --no-deps --no-build-isolation --editable . \
    && /opt/warren/bin/pip uninstall --quiet --yes cython pip setuptools \
    && rm -rf README.md pyproject.toml ./*.egg-info cluster/transport/_codec.c node/broker/exchanges/_rendezvous.c node/broker/metadata/_fields.c node/broker/queues/*/_*.c node/message/_codec.c node/protocols/*/wire/_codec.c node/session/publishing/_sorter.c node/storage/journal/_*.c node/system/_swap.c \
    && find /opt/warren -name '*.so*' -type f -exec strip --strip-unneeded {} + \
    && find /opt/warren -name __pycache__ -prune -exec rm -rf {} + \
    && find /opt/warren/lib/*/site-packages/botocore/data -mindepth 1 -maxdepth 1 -type d \
        ! -name s3 ! -name sts ! -name 'sso*' ! -name signin -exec rm -r {} + \
    && rm -r /opt/warren/lib/*/site-packages/ldap3/protocol/schemas /opt/warren/lib/*/site-packages/pydantic/v1 \
    && (cd /opt/warren/lib/*/site-packages && rm -r cffi pycparser websockets/asyncio websockets/legacy websockets/sync websockets/trio) \
    && find /opt/warren/lib -type f \( -name '*.pyi' -o -name '*.pyx' -o -name '*.px[di]' -o -name '*.[ch]' \) -delete \
    && /opt/warren/bin/python -m compileall -q -j 0 -x '/(botocore|dateutil|jmespath|urllib3)/' /opt/warren/lib
COPY deploy/docker/make-data.c /
# C17 is the newest standard that Debian's GCC 12 has in full.
RUN gcc -std=c17 -O2 -Wall -Wextra -Werror -D_FORTIFY_SOURCE=2 -s -o /warren-make-data /make-data.c

FROM runtime AS broker
# With WARREN_IN_IMAGE a node listens on all interfaces, keeps its data in /data, and follows what was written for
# RabbitMQ's image (node/runtime/rabbitmq_compat/settings.py).
ENV PATH=/opt/warren/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 WARREN_IN_IMAGE=1
EXPOSE 5672 15672 15692 7672 1883 15675
# Healthy means ready: the node serves clients. One that has no majority is unhealthy, and a restart does not help it.
HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["warren-ready"]
# The node, or the supervisor of its processes, is PID 1: it handles SIGTERM itself, and reaps its own children.
STOPSIGNAL SIGTERM
LABEL warren.stage=broker \
    org.opencontainers.image.title=Warren \
    org.opencontainers.image.description="A clustered AMQP, MQTT and STOMP broker" \
    org.opencontainers.image.version=1.4.0.dev0 \
    org.opencontainers.image.licenses=Apache-2.0
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["serve"]
COPY --from=python /opt/python /opt/python
COPY --from=builder /opt/warren /opt/warren
COPY --from=builder /warren-make-data /usr/local/libexec/
COPY deploy/docker/ask.sh /usr/local/libexec/warren-ask.sh
COPY deploy/docker/bin/ /usr/local/bin/
RUN chmod 4755 /usr/local/libexec/warren-make-data \
    && chmod 755 /usr/local/libexec /usr/local/libexec/warren-ask.sh /usr/local/bin /usr/local/bin/* \
    && for name in rabbitmq-diagnostics rabbitmq-plugins rabbitmq-queues rabbitmq-upgrade rabbitmqadmin; do \
        ln -s rabbitmqctl /usr/local/bin/$name; \
    done \
    && ln -s /opt/warren/bin/warren /usr/local/bin/ \
    && install -d -o rabbitmq -g rabbitmq -m 1777 /var/log/rabbitmq \
    && install -d -o rabbitmq -g rabbitmq /opt/rabbitmq /opt/rabbitmq/plugins \
    && ln -s /opt/rabbitmq/plugins /plugins \
    && echo '[rabbitmq_management,rabbitmq_prometheus].' > /etc/rabbitmq/enabled_plugins \
    && touch /etc/rabbitmq/conf.d/10-defaults.conf \
    && chown rabbitmq:rabbitmq /etc/rabbitmq/enabled_plugins /etc/rabbitmq/conf.d/10-defaults.conf \
    && chmod 664 /etc/rabbitmq/enabled_plugins /etc/rabbitmq/conf.d/10-defaults.conf
COPY cluster /opt/warren/src/cluster
COPY node /opt/warren/src/node
# Only what a strict umask has left unreadable is changed: a chmod copies the file into this layer.
RUN find /opt/warren/src \( ! -perm -a+r -o -type d ! -perm -a+x \) -exec chmod a+rX {} + \
    && python -m compileall -q -j 0 /opt/warren/src \
    && python -P -c "import node.cli.main, node.cli.serve, node.app" \
    && python -P -c "import cryptography.x509, lmdb, node.net.websocket.transport, node.net.websocket.upgrade" \
    && python -P -c "import node.broker.exchanges._rendezvous, node.broker.queues.fanout._loops, node.broker.queues.state._digests, node.broker.queues.state._parked, node.protocols.amqp10.wire._codec, node.protocols.stream.wire._codec, node.system._swap; from node.protocols.amqp091.wire import codec; from node.session.publishing import sorter; assert codec.COMPILED and sorter.COMPILED"

# The tag ...-root, a base for Dockerfiles that were written for RabbitMQ's image. It adds no file. Its PATH ends with the
# bare interpreter, so that scripts find a `python3`, and one that such a file installs comes first, with its packages.
FROM broker AS root
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/python/bin HOME=/var/lib/rabbitmq LANG=C.UTF-8 DROP_ROOT=1 \
    RABBITMQ_HOME=/opt/rabbitmq RABBITMQ_DATA_DIR=/var/lib/rabbitmq RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia
VOLUME /var/lib/rabbitmq
CMD ["rabbitmq-server"]

FROM broker
WORKDIR /data
VOLUME /data
# Without a group, so that the user is also in the group rabbitmq, and reads files that were prepared for it.
USER 5672
