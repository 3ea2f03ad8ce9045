# A relay for the nodes of an existing network that accept no connections; see docs/operations/install.md.
#
#   COORDINATOR_ENDPOINT=https://one.example:8090 COORDINATOR_CA_FILE=$PWD/ca.crt \
#     docker compose -f config/compose-relay.yaml up --build --wait
#
# Open TCP port 9400 in the machine's firewall. User 65532 must be able to read the CA certificate.
# Unless the machine also runs a replica, add HOST:9400 to the coordinators' grpc.relays.
name: zephyrfs-relay

services:
  relay:
    image: zephyrfs/coordinator:0.21.0
    build: ..
    pull_policy: never
    entrypoint: [gateway, relay]
    environment:
      COORDINATOR_ENDPOINT: ${COORDINATOR_ENDPOINT:?set it to the REST URLs of the replicas}
      COORDINATOR_CA_FILE: /certs/ca.crt
      GATEWAY_METRICS_LISTEN: 127.0.0.1:8073
      # These come from your environment, if it has them.
      GATEWAY_RELAY_CONNECTIONS:
      GATEWAY_RELAY_RATE:
    # Docker's proxy for published ports can hide the clients' addresses, by which the relay and the nodes limit them.
    network_mode: host
    volumes:
      - type: bind
        source: ${COORDINATOR_CA_FILE:?set it to the absolute path of ca.crt}
        target: /certs/ca.crt
        read_only: true
    # The relay stores nothing, so it needs no volume here.
    tmpfs: ["/data:ro"]
    # Each relayed connection takes two sockets.
    ulimits: {nofile: 65536}
    stop_grace_period: 30s
    restart: unless-stopped
    mem_limit: 512m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck:
      test: [CMD, coordinator, health, --url, "http://127.0.0.1:8073/ready"]
      interval: 10s
      timeout: 6s
      start_period: 30s
      retries: 3
