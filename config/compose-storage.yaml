# The replicas of compose.yaml with three storage nodes and a gateway. The file manager is at http://localhost:8070, and S3 on port 8071:
#
#   docker compose -f config/compose-storage.yaml up --build --wait
#   docker compose -f config/compose-storage.yaml run --rm client file put /files/README.md --id readme
#   docker compose -f config/compose-storage.yaml stop store-1
#   docker compose -f config/compose-storage.yaml run --rm client file get readme --to /tmp/copy
#   docker compose -f config/compose-storage.yaml down --volumes        # also deletes the data
#
# The client reads local files below FILES, by default those of this repository. It runs in a container, because clients must
# reach the storage nodes at their names.
name: zephyrfs-coordinator

x-store: &store
  image: zephyrfs/coordinator:0.21.0
  # coordinator-1 builds the image for all services.
  pull_policy: never
  entrypoint: [store]
  stop_grace_period: 30s
  restart: unless-stopped
  mem_limit: 256m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, wget, -q, --spider, "http://localhost:9000/health"]
    interval: 10s
    timeout: 6s
    start_period: 30s
    retries: 3

x-settings: &settings
  STORE_COORDINATOR: http://coordinator-1:8080,http://coordinator-2:8080,http://coordinator-3:8080
  STORE_DATA: /data

services:
  coordinator-1:
    extends:
      file: compose.yaml
      service: coordinator-1
    environment:
      FILE_MANAGER_URL: http://localhost:8070

  coordinator-2:
    extends:
      file: compose.yaml
      service: coordinator-2

  coordinator-3:
    extends:
      file: compose.yaml
      service: coordinator-3

  store-1:
    <<: *store
    environment:
      <<: *settings
      STORE_ID: store-1
      STORE_HOST: store-1
      STORE_ADVERTISE: store-1:9000
      STORE_ZONE: a
    volumes: [store-1:/data]

  store-2:
    <<: *store
    environment:
      <<: *settings
      STORE_ID: store-2
      STORE_HOST: store-2
      STORE_ADVERTISE: store-2:9000
      STORE_ZONE: b
    volumes: [store-2:/data]

  store-3:
    <<: *store
    environment:
      <<: *settings
      STORE_ID: store-3
      STORE_HOST: store-3
      STORE_ADVERTISE: store-3:9000
      STORE_ZONE: c
    volumes: [store-3:/data]

  gateway:
    <<: *store
    entrypoint: [gateway]
    mem_limit: 512m
    environment:
      COORDINATOR_ENDPOINT: http://coordinator-1:8090,http://coordinator-2:8090,http://coordinator-3:8090
      GATEWAY_LISTEN: 0.0.0.0:8070
      GATEWAY_S3_LISTEN: 0.0.0.0:8071
      GATEWAY_METRICS_LISTEN: 127.0.0.1:8072
      # As HTTP_ALLOWED_HOSTS in compose.yaml.
      GATEWAY_ALLOW_HOSTS: gateway,${ALLOW_HOSTS:-localhost}
      GATEWAY_STATUS_URL: http://localhost:8090
      TMPDIR: /data
    ports: ["${PUBLISH_ON:-127.0.0.1}:8070:8070", "${PUBLISH_ON:-127.0.0.1}:8071:8071"]
    volumes: [spool:/data]
    healthcheck:
      test: [CMD, coordinator, health, --url, "http://127.0.0.1:8072/ready"]
      interval: 10s
      timeout: 6s
      start_period: 30s

  client:
    image: zephyrfs/coordinator:0.21.0
    pull_policy: never
    profiles: [client]
    entrypoint: [coordinator]
    environment:
      COORDINATOR_ENDPOINT: http://coordinator-1:8090,http://coordinator-2:8090,http://coordinator-3:8090
    volumes:
      - ${FILES:-..}:/files:ro

volumes:
  data-1:
  data-2:
  data-3:
  spool:
  store-1:
  store-2:
  store-3:
