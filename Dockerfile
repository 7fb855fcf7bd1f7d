# zkdash with everything it needs, and nothing that it was built with.
#
#   docker build -t zkdash .       (for the Helm chart, see docs/guides/kubernetes.md)
#   docker run --name zkdash -p 127.0.0.1:2180:2180 -v zkdash:/var/lib/zkdash zkdash prod=zk1:2181,zk2:2181,zk3:2181
#
# Then open http://127.0.0.1:2180. For other machines, turn on sign-in and HTTPS, and publish the port:
#
#   docker exec -it zkdash zkdash setup ada --url https://zkdash.example.com:2180
#
# The root file system may be read-only: zkdash only writes to /var/lib/zkdash.

ARG PYTHON=3.14

FROM python:${PYTHON}-slim AS build
WORKDIR /src
COPY pyproject.toml constraints.txt hatch_build.py package.json package-lock.json README.md LICENSE ./
COPY etc etc
COPY docs docs
COPY templates templates
COPY static static
COPY zkdash zkdash
# With -P, Python imports the installed zkdash, and not the one in this folder, which is thrown away.
RUN python -m venv /opt/zkdash \
    && PIP_CONSTRAINT=/src/constraints.txt PIP_BUILD_CONSTRAINT=/src/constraints.txt \
       /opt/zkdash/bin/pip install --no-cache-dir --disable-pip-version-check '.[dns]' \
    && /opt/zkdash/bin/pip uninstall --yes --quiet pip \
    && ln --symbolic --relative /opt/zkdash/lib/python3.*/site-packages/zkdash/etc /opt/zkdash/etc \
    && /opt/zkdash/bin/python -P -c "from zkdash.web.core.rendering import compile_templates; compile_templates()"

FROM python:${PYTHON}-slim
LABEL org.opencontainers.image.title="zkdash" \
      org.opencontainers.image.description="One browser page for many Apache ZooKeeper clusters" \
      org.opencontainers.image.licenses="BSD-3-Clause"
RUN groupadd --system --gid 10001 zkdash \
    && useradd --system --uid 10001 --gid zkdash --home-dir /var/lib/zkdash --shell /usr/sbin/nologin zkdash \
    && install --directory --owner=zkdash --group=zkdash --mode=0750 /var/lib/zkdash \
    && mkdir --parents /etc/zkdash/conf.d
COPY --from=build /opt/zkdash /opt/zkdash
COPY etc/zkdash.docker.conf /etc/zkdash/zkdash.conf
# COPY keeps the mode of the checkout, which only its owner may read with a strict umask.
RUN chmod 0644 /etc/zkdash/zkdash.conf
ENV PATH=/opt/zkdash/bin:$PATH \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    STATE_DIRECTORY=/var/lib/zkdash \
    ASAB_CONFIG=/etc/zkdash/zkdash.conf \
    PUBLIC_URL=
USER 10001:10001
WORKDIR /var/lib/zkdash
VOLUME /var/lib/zkdash
EXPOSE 2180
HEALTHCHECK --interval=10s --timeout=5s --start-period=20s --retries=3 \
    CMD ["python", "-c", "import urllib.request as u; u.build_opener(u.ProxyHandler({})).open('http://127.0.0.1:2180/healthz', timeout=4)"]
# Clusters named behind it are watched beside those of the file. Commands work, too: docker run zkdash check
ENTRYPOINT ["zkdash", "-c", "/etc/zkdash/zkdash.conf"]
