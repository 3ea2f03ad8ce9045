# Three replicas on one machine, to test failovers:
#
#   docker compose -f config/compose.yaml up --build --wait
#   docker compose -f config/compose.yaml stop coordinator-1
#   docker compose -f config/compose.yaml down --volumes        # also deletes the data
#
# Replica 1 uses the default ports, replica 2 adds 100, replica 3 adds 200. The ports are published on 127.0.0.1 only,
# because everybody who reaches them can change data (see docs/reference/security.md). To publish them on all interfaces, set PUBLISH_ON=0.0.0.0. To use a
# config.yaml, mount it as shown under `volumes` of replica 1.
name: zephyrfs-coordinator

x-coordinator: &coordinator
  image: zephyrfs/coordinator:0.21.0
  # coordinator-1 builds the image for all services.
  pull_policy: never
  # On SIGTERM a replica transfers leadership, finishes requests and writes its state. That takes less time than this.
  stop_grace_period: 30s
  restart: unless-stopped
  mem_limit: 512m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The same as in the image: some tools drop it from images.
  healthcheck:
    test: [CMD, coordinator, health]
    interval: 10s
    timeout: 6s
    start_period: 30s
    retries: 3

# Settings of all replicas. Each replica advertises its name with port 8092 to its peers.
x-settings: &settings
  CLUSTER_REPLICAS: "3"
  CLUSTER_PEERS: coordinator-1:8092,coordinator-2:8092,coordinator-3:8092
  # Without authentication, web pages must not reach the ports under names of their own. ALLOW_HOSTS adds names, such as that of a proxy.
  HTTP_ALLOWED_HOSTS: coordinator-1,coordinator-2,coordinator-3,${ALLOW_HOSTS:-localhost}

services:
  coordinator-1:
    <<: *coordinator
    build:
      context: ..
    environment:
      <<: *settings
      REPLICA_NAME: coordinator-1
    ports:
      - "${PUBLISH_ON:-127.0.0.1}:8080:8080"
      - "${PUBLISH_ON:-127.0.0.1}:8090:8090"
      - "${PUBLISH_ON:-127.0.0.1}:8091:8091"
    volumes:
      - data-1:/data
      # - ./config.yaml:/config/config.yaml:ro

  coordinator-2:
    <<: *coordinator
    environment:
      <<: *settings
      REPLICA_NAME: coordinator-2
    ports:
      - "${PUBLISH_ON:-127.0.0.1}:8180:8080"
      - "${PUBLISH_ON:-127.0.0.1}:8190:8090"
      - "${PUBLISH_ON:-127.0.0.1}:8191:8091"
    volumes:
      - data-2:/data

  coordinator-3:
    <<: *coordinator
    environment:
      <<: *settings
      REPLICA_NAME: coordinator-3
    ports:
      - "${PUBLISH_ON:-127.0.0.1}:8280:8080"
      - "${PUBLISH_ON:-127.0.0.1}:8290:8090"
      - "${PUBLISH_ON:-127.0.0.1}:8291:8091"
    volumes:
      - data-3:/data

volumes:
  data-1:
  data-2:
  data-3:
