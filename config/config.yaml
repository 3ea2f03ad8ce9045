# Configuration of the ZephyrFS coordinator. All values in this file are the defaults: keep the settings that you change
# and delete the others. A profile (--profile NAME), environment variables and flags override this file, in this order.
#
# ${NAME} in a value is replaced by the environment variable; write $${ for a literal ${. Durations: 250ms, 10s, 1h30m.
# Sizes are in bytes. `coordinator config` prints the effective settings and their sources.

# Directory for all data of this replica (DATA_PATH, --data-path).
data_path: ./data

database:
  # redb (embedded; bbolt is an alias) or postgres. If it is not set anywhere, DATABASE_URL selects postgres.
  # type: redb
  # File of the embedded database. Relative to data_path unless absolute.
  path: ./coordinator.db
  # PostgreSQL URL (DATABASE_URL). Never appears in logs or errors.
  # url: postgres://user@host:5432/zephyrfs?sslmode=verify-full&sslrootcert=/etc/ssl/postgres.pem
  # PostgreSQL password (DATABASE_PASSWORD), or a file that contains it, such as a mounted secret
  # (DATABASE_PASSWORD_FILE). It takes precedence over a password in the URL.
  # password: ${DATABASE_PASSWORD}
  # password_file: /run/secrets/database-password
  # Maximum PostgreSQL connections per instance for requests. Each instance uses one more for itself.
  max_connections: 16
  # Maximum time that a request waits for a free connection.
  acquire_timeout: 5s
  # PostgreSQL cancels statements that take longer.
  statement_timeout: 10s
  # On PostgreSQL: time after which another instance replaces a leader that no longer renews its lease.
  lease: 5s
  # Memory for the cache of the embedded database. Default: an eighth of the memory limit.
  # cache_size: 67108864

grpc:
  # GRPC_PORT, --grpc-port
  port: 8080
  # Addresses at which storage nodes reach the replicas (GRPC_PUBLIC_ADDRESSES).
  # public_addresses: [coordinator-1.example:8080]
  # Relays for nodes that accept no connections (GRPC_RELAYS). Default: port 9400 on the hosts of the replicas.
  # relays: [relay-1.example:9400]
  # IP address to listen on. Default: all IPv4 and IPv6 addresses, but 127.0.0.1 without this file or any other setting.
  # The other ports have the same setting.
  # listen_address: 127.0.0.1
  # A connection of this age is closed once its requests finish. The client reconnects, possibly to a new replica.
  max_connection_age: 30m
  # Maximum uncompressed size of a gRPC message. Clients need at least the same limit to read large files.
  max_message_size: 4194304
  # Serve gRPC reflection, for tools such as grpcurl.
  enable_reflection: false

http:
  # Serve the REST API.
  enabled: true
  # HTTP_PORT, --http-port
  port: 8090
  # listen_address: 127.0.0.1
  # Origins of other web pages that may call the REST API (HTTP_CORS_ORIGINS). "*" allows every page that anyone visits.
  # cors_origins: [https://console.example]
  # Without authentication, the REST API and the health port answer only under these host names, localhost and IP addresses
  # (HTTP_ALLOWED_HOSTS). Without a list, browsers may also use the name of this machine, and other programs any name.
  # allowed_hosts: [coordinator.example]
  # Proxies whose X-Forwarded-For header identifies the client in the audit log.
  # trusted_proxies: [10.0.0.1]
  # The file manager of a gateway, as people reach it (FILE_MANAGER_URL). The status page uses it in links.
  # file_manager_url: https://files.example

coordinator:
  # Desired and maximum number of copies per chunk.
  replication_factor: 3
  max_nodes_per_chunk: 10
  # Expected interval between the heartbeats of a node. The actual interval is a setting of the node.
  heartbeat_interval: 10s
  # Interval at which received heartbeats are written, as one batch.
  heartbeat_flush: 1s
  # A node without a heartbeat for this time is inactive.
  node_inactive_after: 60s
  # Time in which a node must complete or renew a task.
  node_timeout: 30s
  # Interval of housekeeping.
  cleanup_interval: 5m
  # Spread the copies of a chunk over failure domains.
  geographic_spread: true
  # Delay before lost copies of a chunk are replaced: normally, with at most half of the copies left, with one left.
  repair_delay: 15m
  repair_delay_few: 3m
  repair_delay_last: 1m
  # Longest time for which repair waits for a node that sleeps, has announced a pause, or has used up its monthly traffic.
  max_away: 7d
  # Time for which unreferenced chunks are kept before nodes delete them.
  gc_grace: 1h
  # Time for which deleted and replaced files can be restored, unless a policy sets another one. Default: 30d, or
  # gc_grace if that is not 1h.
  # keep_deleted: 30d
  # Time after which an upload expires if its client does not renew it.
  upload_timeout: 24h
  # Repair stops if more than this fraction of the active nodes become inactive together.
  brake_ratio: 0.3
  # Time for which surplus copies of a chunk are kept, for example after a lost node returned.
  trim_after: 1h
  # Time after which an unknown chunk that a node reported counts as unreferenced.
  quarantine: 24h
  # Maximum bandwidth for copying chunks in bytes per second: of all nodes together, and into and out of each node. 0
  # means no limit.
  repair_bandwidth: 0
  repair_node_bandwidth: 67108864
  # Move copies from full to empty nodes while no chunk is under-replicated.
  rebalance: true

cluster:
  # Stable name of this replica (REPLICA_NAME). Default: the host name.
  # name: coordinator-0
  # Number of replicas that form a new cluster (CLUSTER_REPLICAS).
  replicas: 1
  # Addresses of the peers (CLUSTER_PEERS): a list, or one DNS name that resolves to all of them.
  # peers: coordinator-0.peers:8092,coordinator-1.peers:8092,coordinator-2.peers:8092
  # Port for Raft and forwarded requests between replicas (PEER_PORT).
  peer_port: 8092
  # Listen there even without peers, so that further replicas can join a single one (CLUSTER_CAN_GROW).
  can_grow: false
  # listen_address: 10.0.0.1
  # Address of this replica for its peers (PEER_ADVERTISE). Default: name:peer_port, or 127.0.0.1:peer_port for a single
  # replica.
  # advertise: coordinator-0.peers:8092
  # After an upgrade, stored data stays readable by the previous release until all replicas have run the new one for this
  # long.
  upgrade_after: 1h

raft:
  # Log entries between two snapshots, and entries kept before a snapshot, so that slow replicas do not need the
  # snapshot.
  snapshot_every: 50000
  keep_entries: 100000
  # Interval between the leader's heartbeats, and the range of the random election timeout. This range grows with
  # the measured round trips between replicas. Any other range is fixed.
  heartbeat_interval: 60ms
  election_timeout_min: 180ms
  election_timeout_max: 280ms

health:
  # Interval of the memory check.
  check_interval: 30s
  # Serve metrics. Health checks are always served.
  metrics_enabled: true
  # METRICS_PORT, --metrics-port
  metrics_port: 8091
  # listen_address: 127.0.0.1
  # After SIGTERM, /ready fails, but requests and new connections are accepted for this time, so that load balancers notice
  # first (SHUTDOWN_DELAY).
  shutdown_delay: 3s
  # Memory limit, which determines the budgets for requests, caches and repair. A warning is logged at 80 %. 0 uses the container's limit.
  memory_limit: 0
  # Require TLS on this port too. Probes then need `scheme: HTTPS`.
  tls: false

# Backups, see docs/operations/backup.md.
backup:
  # Directory, relative to data_path unless absolute, or s3://BUCKET/FOLDER (BACKUP_LOCATION).
  location: backups
  # Let the leader write backups there (BACKUP_SCHEDULED).
  scheduled: true
  # Their interval. With 0s, they come every 6 hours once there are files (BACKUP_INTERVAL).
  interval: 0s
  # Number of scheduled backups to keep (BACKUP_KEEP).
  keep: 7
  # Let the group read the directory and its backups, for a backup agent (BACKUP_GROUP_READABLE).
  group_readable: false
  # With this key from `coordinator key create`, three storage nodes keep encrypted backups (BACKUP_RECOVERY_KEY_FILE).
  # recovery_key_file: /etc/zephyrfs/recovery.key
  # Interval of these backups while files change. Above 512 KiB, it grows with their size, up to a day.
  node_interval: 5m
  # Another tool copies the backups or the PostgreSQL database to another machine (BACKUP_COPIED_ELSEWHERE).
  copied_elsewhere: false
  # Raise the data version only after a backup, with which you can return to the previous release (BACKUP_BEFORE_UPGRADE).
  before_upgrade: true

# TLS on all ports except the health port, see docs/operations/certificates.md.
tls:
  # off, required, or optional while a running cluster migrates between the two (TLS_MODE).
  mode: off
  # Certificate and key of this replica, in PEM format (TLS_CERT_FILE, TLS_KEY_FILE). Changed files are used without a restart.
  # cert_file: /etc/zephyrfs/tls.crt
  # key_file: /etc/zephyrfs/tls.key
  # Certificate and key for other replicas, if those above are only for clients (TLS_PEER_CERT_FILE, TLS_PEER_KEY_FILE).
  # peer_cert_file: /etc/zephyrfs/peer.crt
  # peer_key_file: /etc/zephyrfs/peer.key
  # Trusted CA certificates for verifying other replicas, storage nodes and clients (TLS_CA_FILE).
  # ca_file: /etc/zephyrfs/ca.crt
  # CA of the storage nodes that join with an invitation (TLS_NODE_CA_FILE, TLS_NODE_CA_KEY_FILE), and the lifetime of their certificates.
  # node_ca_file: /etc/zephyrfs/node-ca.crt
  # node_ca_key_file: /etc/zephyrfs/node-ca.key
  node_cert_validity: 90d

# Client authentication and authorization, see docs/reference/security.md.
auth:
  # off, log (all requests are allowed, but missing permissions are logged) or enforce (AUTH_MODE).
  mode: off
  # Unless the mode is enforce, callers with public addresses are refused, except for registered storage nodes and these
  # addresses and networks (AUTH_TRUSTED_NETWORKS). They can then change all data. "*" allows all.
  # trusted_networks: [203.0.113.0/24]
  # Has no effect; storage nodes always need tickets (AUTH_LEGACY_NODE_ACCESS).
  legacy_node_access: false
  # OpenID Connect provider whose tokens are accepted too, the audience that they must have, and the claim with the role.
  # oidc_issuer: https://login.example.org
  # oidc_audience: coordinator
  oidc_role_claim: zephyrfs_role
  # Trusted CA certificates for verifying the provider, instead of the system's CAs.
  # oidc_ca_file: /etc/zephyrfs/login-ca.crt

log:
  # debug, info, warn or error (LOG_LEVEL, --log-level).
  level: info
  # json, text, or auto: text on a terminal, JSON elsewhere (LOG_FORMAT, --log-format).
  format: auto

# Export of requests as OpenTelemetry spans, see docs/reference/metrics.md.
spans:
  # Address of the collector (OTEL_EXPORTER_OTLP_ENDPOINT).
  # collector: http://collector.example:4318

# Limits for requests and clients. Lengths and sizes are in bytes.
limits:
  # Ids of nodes, files and chunks.
  max_id_length: 256
  # File names.
  max_name_length: 4096
  # Addresses of a node.
  max_address_length: 256
  max_addresses_per_node: 16
  # Capabilities of a node: their number, and the length of each name and value.
  max_capabilities_per_node: 64
  max_capability_length: 256
  # Files and their chunks.
  max_chunks_per_file: 32768
  max_chunk_size: 1099511627776
  # Smaller chunks keep whole copies even if a policy asks for shards.
  min_coded_chunk_size: 262144
  # Size of a file.
  max_file_size: 1152921504606846976
  # Node ids in one request.
  max_node_ids_per_request: 1000
  # Body size of a REST request.
  max_body_size: 4194304
  # Concurrent connections per port.
  max_connections: 4096
  # Deadline of REST requests, and of gRPC requests without their own.
  request_timeout: 30s
  # Time in which a client must send the headers of a request.
  header_timeout: 10s
  # Time after which an idle REST connection is closed. Keep it above the idle timeout of your load balancer.
  idle_timeout: 620s
  # Time for which idempotency keys and their responses are kept.
  idempotency_ttl: 24h
  # Concurrent writes without a response.
  max_pending_writes: 4096
  # Concurrent watchers.
  max_watchers: 256

# Profiles for --profile dev and --profile prod. Define profiles with other names under `profiles`.
dev:
  log:
    level: debug
    format: text

prod:
  log:
    format: json
