# Image zephyrfs/coordinator, which also contains the entrypoints `store` and `gateway`:
#
#   docker build -t zephyrfs/coordinator:0.21.0 .
#   docker run -p 8080:8080 -p 8090:8090 -p 8091:8091 -v coordinator:/data zephyrfs/coordinator:0.21.0
#
# Both base images are pinned by digest; the tag only names the version. Update them together: they must have the same
# Debian release, because the program needs the C library that it was built with.
# scripts/check-image replaces them with local stand-ins.
ARG BUILD_IMAGE=rust:1.95.0-slim-trixie@sha256:e14e87345b4d5964ddcc3491d27ee046a0f23820f340c3c1e24da6880141f7c0
ARG RUNTIME_IMAGE=debian:trixie-20260918-slim@sha256:a99cfc517144bc59b1978475ec53b46ecabec7e43635402ee5b77cc54cd1b20a

FROM ${BUILD_IMAGE} AS build
WORKDIR /source
COPY . .
# The build directory is a cache mount, which exists only during this step. So the same step copies the program.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target,sharing=locked \
    cargo build --profile dist --locked --package zephyrfs-coordinator --package zephyrfs-store --package zephyrfs-gateway \
    && install -D --target-directory=/built target/dist/coordinator target/dist/store target/dist/gateway

FROM ${RUNTIME_IMAGE}
LABEL org.opencontainers.image.title="ZephyrFS Coordinator" \
    org.opencontainers.image.description="Coordination server of a distributed storage network" \
    org.opencontainers.image.licenses="MIT"
# S3 servers and OpenID Connect providers have certificates of public authorities. busybox provides wget for the health
# checks of existing compose files, with a tenth of the size of GNU wget and its libraries. A new volume at /data inherits
# the owner set here. The user is numeric, so that Kubernetes can verify that it is not root.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends "busybox=1:1.37.*" "ca-certificates=20*" \
    && rm -rf /var/lib/apt/lists/* \
    && ln -s busybox /usr/bin/wget \
    && groupadd --gid 65532 coordinator \
    && useradd --uid 65532 --gid 65532 --no-create-home --home-dir /data --shell /usr/sbin/nologin coordinator \
    && mkdir /config \
    && install --directory --owner=65532 --group=65532 /data
COPY --from=build /built/coordinator /built/store /built/gateway /usr/local/bin/
USER 65532:65532
# This also counts as a configuration, so the coordinator listens on all addresses, and published ports work.
ENV DATA_PATH=/data
# Without this, a coordinator without a configuration file would listen only on loopback.
ENV COORDINATOR_IN_CONTAINER=true
# Without CONFIG_PATH the coordinator reads config.yaml in its working directory, if the file exists. If CONFIG_PATH
# were set here, a container without the file would not start.
WORKDIR /config
VOLUME /data
# gRPC, REST, health and metrics, peers.
EXPOSE 8080 8090 8091 8092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s --retries=3 CMD ["coordinator", "health"]
# To run other commands: docker exec NAME coordinator status
ENTRYPOINT ["coordinator"]
