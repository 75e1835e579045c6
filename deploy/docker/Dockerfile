# make image, or: make page && docker build -f deploy/docker/Dockerfile -t warren:dev .
#
# The base is Debian's. Where images cannot be pulled, deploy/docker/make-base.sh makes it from packages.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS builder
LABEL warren.stage=builder
RUN apt-get update \
    && apt-get install -y --no-install-recommends python3 python3-venv python3-dev gcc libc6-dev ca-certificates \
    && rm -rf /var/lib/apt/lists/*
# What a build trusts in addition stays in this stage.
COPY deploy/docker/trust/ /usr/local/share/ca-certificates/
RUN update-ca-certificates
# Another index than the usual one: --build-arg PIP_INDEX_URL=...
ARG PIP_INDEX_URL
ENV PIP_CERT=/etc/ssl/certs/ca-certificates.crt PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 \
    PIP_DEFAULT_TIMEOUT=120 PIP_ROOT_USER_ACTION=ignore
# The packages first: they change less often than the code, so their layer is kept.
WORKDIR /src
COPY requirements.lock ./
RUN sed "/^# Developers' tools/,\$d" requirements.lock > /requirements.txt \
    && python3 -m venv /opt/warren \
    && /opt/warren/bin/pip install --quiet --only-binary=:all: --require-hashes -r /requirements.txt
COPY pyproject.toml README.md LICENSE ./
COPY node node
COPY cluster cluster
# Wheels come with the symbols of a debugger, and what builds is of no use any more.
RUN /opt/warren/bin/pip install --quiet --no-deps --no-build-isolation . \
    && /opt/warren/bin/pip uninstall --quiet --yes cython pip setuptools \
    && find /opt/warren -name '*.so*' -type f -exec strip --strip-unneeded {} + \
    && find /opt/warren -name __pycache__ -prune -exec rm -rf {} + \
    && /opt/warren/bin/python -m compileall -q /opt/warren/lib \
    && /opt/warren/bin/python -P -c "from node.wire import codec; assert codec.COMPILED"

FROM ${BASE}
LABEL warren.stage=broker
RUN apt-get update \
    && apt-get install -y --no-install-recommends python3 \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/dpkg.log \
        /usr/share/doc/* /usr/share/man/* /usr/lib/python3*/ensurepip \
    && groupadd --system --gid 5672 warren \
    && useradd --system --uid 5672 --gid warren --home-dir /data --shell /usr/sbin/nologin warren \
    && install -d -o warren -g warren -m 750 /data
COPY --from=builder /opt/warren /opt/warren
COPY deploy/docker/ready.sh /usr/local/bin/warren-ready
ENV PATH=/opt/warren/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 \
    WARREN_DATA=/data WARREN_AMQP=0.0.0.0:5672 WARREN_HTTP=0.0.0.0:15672 WARREN_CLUSTER=0.0.0.0:7672 \
    WARREN_METRICS=0.0.0.0:15692
USER 5672:5672
WORKDIR /data
VOLUME /data
EXPOSE 5672 15672 15692 7672
# Ready means: the listeners are open and the store answers. It does not wait for other nodes.
HEALTHCHECK --interval=5s --timeout=3s --start-period=20s --retries=3 CMD ["warren-ready"]
# The node is PID 1: it handles SIGTERM itself and has no children to reap.
STOPSIGNAL SIGTERM
LABEL org.opencontainers.image.title=Warren \
    org.opencontainers.image.description="A clustered AMQP 0-9-1 broker" \
    org.opencontainers.image.version=0.4.0.dev0 \
    org.opencontainers.image.licenses=Apache-2.0
ENTRYPOINT ["warren"]
CMD ["serve"]
