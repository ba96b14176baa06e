# The daemon as an image: podman build -t quorate -f ops/docker/Dockerfile .
# docs/containers.md says how to run it.

# Any variant of the official image of Python 3.15 that is based on Debian.
ARG BASE=python:3.15-slim

FROM ${BASE} AS build
RUN python3 -m venv /tools \
    && python3 -m venv --without-pip /opt/quorate
ENV PIP="/tools/bin/python -m pip --disable-pip-version-check --no-cache-dir" \
    INTO="--python /opt/quorate/bin/python"
COPY ops/docker/*requirements.txt /
RUN $PIP install --require-hashes --only-binary :all: -r /build-requirements.txt \
    && $PIP $INTO install --no-compile --require-hashes --only-binary :all: -r /requirements.txt \
    && rm -rf /opt/quorate/lib/python3*/site-packages/gevent/tests
# Without an index, since `quorate` on PyPI is another project; it also fails if a requirement is not pinned.
COPY . /source
RUN $PIP wheel --no-index --no-deps --no-build-isolation --check-build-dependencies --wheel-dir /wheel /source \
    && $PIP $INTO install --no-compile --no-index "$(echo /wheel/*.whl)[bucket,gateway,tracing]" \
    && python3 -m compileall -q -j 0 --invalidation-mode unchecked-hash /opt/quorate/lib

FROM ${BASE}
# The base's pip would install where /opt/quorate does not look. The base also has no bytecode, and a member cannot
# write any, so each command and health check would compile the standard library again.
RUN rm -rf /usr/local/bin/pip* /usr/local/lib/python3*/site-packages/pip* \
    && python3 -m compileall -q -f -j 0 --invalidation-mode unchecked-hash /usr/local/lib/python3.*/
LABEL org.opencontainers.image.title="Quorate" \
      org.opencontainers.image.description="One member of a replicated key-value store, or of your own state machine" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="0.5.0"
COPY --from=build /opt/quorate /opt/quorate
COPY ops/docker/quorate.toml /etc/quorate/quorate.toml
ENV PATH=/opt/quorate/bin:$PATH \
    QUORATE_CONFIG=/etc/quorate/quorate.toml
RUN install -d -o 10001 -g 10001 -m 700 /var/lib/quorate
VOLUME /var/lib/quorate
# A number, so that Kubernetes can see that it is not root. Any other user that owns the data will do.
USER 10001:10001
EXPOSE 7101 7201 7301
# Not by urllib, which would ask the proxy that hosts may give to all containers.
HEALTHCHECK --start-period=10s CMD ["python3", "-c", "from http.client import HTTPConnection; here = HTTPConnection('127.0.0.1:7301', timeout=10); here.request('GET', '/livez'); exit(here.getresponse().status != 200)"]
ENTRYPOINT ["quorate"]
CMD ["serve"]
