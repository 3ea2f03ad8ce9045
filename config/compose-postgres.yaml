# Two instances on PostgreSQL on one machine. Either instance can fail while the database is available:
#
#   openssl rand -hex 24 > config/database-password             # once; git ignores the file
#   docker compose -f config/compose-postgres.yaml up --build --wait
#   docker compose -f config/compose-postgres.yaml stop coordinator-1
#   docker compose -f config/compose-postgres.yaml down --volumes   # also deletes the data
#
# Instance 1 uses the default ports, instance 2 adds 100. compose.yaml uses the same ports, so start only one of the
# two. The ports are published on 127.0.0.1 only, because the coordinator has no authentication. To publish them on all
# interfaces, set PUBLISH_ON=0.0.0.0. The database has no published port.
name: zephyrfs-coordinator-postgres

x-coordinator: &coordinator
  image: zephyrfs/coordinator:0.21.0
  # coordinator-1 builds the image for all services.
  pull_policy: never
  # On SIGTERM an instance releases its lease and finishes requests. That takes less time than this.
  stop_grace_period: 30s
  restart: unless-stopped
  mem_limit: 512m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The image declares a volume at this path, so without a tmpfs each container would leave a volume behind. It is read-only,
  # because backups in it would use up the memory limit. For backups, set BACKUP_LOCATION to a bucket or another mount.
  tmpfs: ["/data:ro"]
  secrets: [database-password]
  # An instance also waits for the database by itself, but logs warnings meanwhile.
  depends_on:
    postgres:
      condition: service_healthy
  # The same as in the image: some tools drop it from images.
  healthcheck:
    test: [CMD, coordinator, health]
    interval: 10s
    timeout: 6s
    start_period: 30s
    retries: 3

# Settings of all instances.
x-settings: &settings
  DATABASE_URL: postgres://coordinator@postgres:5432/zephyrfs
  DATABASE_PASSWORD_FILE: /run/secrets/database-password
  # Without authentication, web pages must not reach the ports under names of their own. ALLOW_HOSTS adds names, such as that of a proxy.
  HTTP_ALLOWED_HOSTS: coordinator-1,coordinator-2,${ALLOW_HOSTS:-localhost}

services:
  postgres:
    image: postgres:15
    user: postgres
    # Time to close connections and write a checkpoint.
    stop_grace_period: 60s
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      POSTGRES_USER: coordinator
      POSTGRES_DB: zephyrfs
      # PostgreSQL reads it only when it initializes an empty volume. To change the password, use a new volume.
      POSTGRES_PASSWORD_FILE: /run/secrets/database-password
    secrets: [database-password]
    # Uses TCP, because the server listens only on its Unix socket while the image initializes a new database.
    healthcheck:
      test: [CMD, pg_isready, --quiet, --host=127.0.0.1, --username=coordinator, --dbname=zephyrfs]
      interval: 5s
      timeout: 3s
      start_period: 60s
      retries: 3
    volumes:
      - database:/var/lib/postgresql/data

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
  database:

# The containers run as other users, so the file must be readable by everyone.
secrets:
  database-password:
    file: ./database-password
