# A container of a node, from the packages that `make package` makes:
#
#   docker build -f packaging/Dockerfile -t flotilla build/release/packages
#
# Variables and flags set the options of the node: docs/guides/containers.md.
# BASE must be the release of Debian that has built the packages.
ARG BASE=debian:12-slim
FROM $BASE
# The numbers of the user and the group are fixed: they own the files of the volume, and kubernetes.yaml names them.
RUN --mount=type=bind,target=/packages \
    groupadd --system --gid 7700 flotilla && \
    useradd --system --uid 7700 --gid 7700 --home-dir /var/lib/flotilla --no-create-home --shell /usr/sbin/nologin flotilla && \
    apt-get update && \
    apt-get install -y --no-install-recommends /packages/flotilla_*.deb rclone ca-certificates && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt /var/log/apt /var/log/*.log && \
    sed -i "s/address = '127.0.0.1:7700'/address = '0.0.0.0:7700'/" /etc/flotilla/node.lua
USER 7700:7700
VOLUME /var/lib/flotilla
EXPOSE 6379 7700 7780
HEALTHCHECK --start-period=60s CMD ["flotilla", "-e", "127.0.0.1:7700", "status"]
ENTRYPOINT ["flotilla"]
CMD ["start", "--config", "/etc/flotilla/node.lua"]
