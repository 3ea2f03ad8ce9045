# A storage node that joins an existing network; see docs/guides/volunteers.md.
#
#   STORE_JOIN=INVITATION docker compose -f config/compose-volunteer.yaml up --build --wait
#
# Open port 9000 in the firewall and the router if you can. Otherwise the node uses a relay, if the network has one.
name: zephyrfs-volunteer

services:
  store:
    image: zephyrfs/coordinator:0.21.0
    build: ..
    pull_policy: never
    entrypoint: [store]
    environment:
      STORE_JOIN: ${STORE_JOIN:?set it to the invitation}
      STORE_DATA: /data
    # The node registers with the name of the machine, which must not change with the container.
    uts: host
    # Lets the node register the machine's LAN and IPv6 addresses. If your Docker has no host networking, use
    # `ports: ["9000:9000"]` instead; clients in your LAN then need the public address.
    network_mode: host
    volumes: [data:/data]
    stop_grace_period: 30s
    restart: unless-stopped
    mem_limit: 256m
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/localhost/9000"]
      interval: 10s
      timeout: 6s
      start_period: 30s
      retries: 3

volumes:
  data:
