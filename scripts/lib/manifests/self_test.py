"""Adds one violation of each rule to a copy of the checked files, to verify that check-manifests finds it."""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from lib.manifests.facts import GATEWAY_OPTIONS, OPTIONS, SETTINGS

COPIED = [
    "Cargo.toml",
    "docs/operations/alerts.md",
    "docs/operations/install.md",
    "src/api/src/metrics",
    "src/service/src/backups/metrics.rs",
    "src/store/src/metrics.rs",
    "Dockerfile",
    "config",
    "k8s",
    *map(str, SETTINGS),
    *map(str, OPTIONS),
    str(GATEWAY_OPTIONS),
]

STATEFUL_SET = "k8s/base/statefulset.yaml"
PEERS = "k8s/base/service-peers.yaml"
BUDGET = "k8s/base/poddisruptionbudget.yaml"
POLICY = "k8s/base/networkpolicy.yaml"
FIVE = "k8s/overlays/five-replicas/replicas.yaml"
MONITOR = "k8s/overlays/monitoring/servicemonitor.yaml"
COMPOSE = "config/compose.yaml"
DEPLOYMENT = "k8s/overlays/postgres/deployment.yaml"
POSTGRES_OVERLAY = "k8s/overlays/postgres/kustomization.yaml"
POSTGRES_POLICY = "k8s/overlays/postgres/networkpolicy.yaml"
POSTGRES_BUDGET = "k8s/overlays/postgres/poddisruptionbudget.yaml"
EXAMPLE = "k8s/overlays/postgres/secret.example.yaml"
COMPOSE_POSTGRES = "config/compose-postgres.yaml"
ALERTS = "k8s/overlays/monitoring/prometheusrule.yaml"
COMPOSE_STORAGE = "config/compose-storage.yaml"
STORAGE = "k8s/storage/statefulset.yaml"
COMPOSE_SECURE = "config/compose-secure.yaml"
COMPOSE_POSTGRES_SECURE = "config/compose-postgres-secure.yaml"
CHART = "k8s/chart/templates/manifests.yaml"
COMPOSE_RELAY = "config/compose-relay.yaml"
CHART_RELAY = "k8s/chart/templates/relay.yaml"
CHART_PATCHES = "k8s/chart/templates/_patches.tpl"

# Violations for the pods of the StatefulSet and of the Deployment: text that occurs once, its replacement, part of the
# expected message.
POD_VIOLATIONS = [
    ("- name: REPLICA_NAME", "- name: REPLICA", "REPLICA is not a setting"),
    ("fieldPath: metadata.name\n", "fieldPath: metadata.uid\n", "REPLICA_NAME is not the name of the pod"),
    ("containerPort: 8090", "containerPort: 8099", "the container has the ports"),
    ("automountServiceAccountToken: false", "automountServiceAccountToken: true", "gets a token"),
    ("enableServiceLinks: false", "enableServiceLinks: true", "enableServiceLinks"),
    ("runAsNonRoot: true", "runAsNonRoot: false", "may run as root"),
    ("runAsUser: 65532", "runAsUser: 1", "but the image as 65532:65532"),
    ("fsGroup: 65532", "fsGroup: 1", "fsGroup differs"),
    ("type: RuntimeDefault", "type: Unconfined", "seccompProfile"),
    ("PeriodSeconds: 30", "PeriodSeconds: 5", "less than 30 seconds"),
    ("allowPrivilegeEscalation: false", "allowPrivilegeEscalation: true", "allows privilege escalation"),
    ("readOnlyRootFilesystem: true", "readOnlyRootFilesystem: false", "outside its volumes"),
    ("drop: [ALL]", "drop: [NET_RAW]", "keeps capabilities"),
    (
        "      volumes:\n",
        "      initContainers: [{name: more, image: busybox}]\n      volumes:\n",
        "container more has no securityContext",
    ),
    ("              memory: 512Mi", "              cpu: 500m", "no memory limit"),
    ("              cpu: 250m\n", "", "no cpu request"),
    ("path: /ready", "path: /live", "readinessProbe does not request /ready"),
    (
        "          resources:\n",
        "          lifecycle: {preStop: {exec: {command: [sleep, '5']}}}\n          resources:\n",
        "lifecycle hook",
    ),
    ("image: zephyrfs/coordinator:", "image: zephyrfs/coordinator:9", "the version in Cargo.toml requires"),
]

# Violations for both compose files with TLS.
SECURE_VIOLATIONS = [
    ("AUTH_MODE: enforce", "AUTH_MODE: log", "AUTH_MODE is log, expected enforce"),
    ("TLS_KEY_FILE: /certs/coordinator-2.key", "TLS_KEY_FILE: /certs/coordinator-1.key", "TLS_KEY_FILE is"),
]

# Violations for both compose files.
COMPOSE_VIOLATIONS = [
    ("REPLICA_NAME: coordinator-2", "REPLICA_NAME: coordinator-1", "coordinator-2: REPLICA_NAME is"),
    ("image: zephyrfs/coordinator:", "image: zephyrfs/coordinator:9", "the version in Cargo.toml requires"),
    ("REPLICA_NAME: coordinator-2", "REPLICA_NAME: coordinator-2\n      RUST: x", "RUST is not a setting"),
    (
        "  # The same as in the image: some tools drop it from images.\n  healthcheck:",
        "  x-healthcheck:",
        "1: has no healthcheck",
    ),
    ("  stop_grace_period: 30s\n  restart", "  restart", "coordinator-1: has no stop_grace_period"),
    ("  pull_policy: never\n", "  build: ..\n", "services build the image, expected one"),
    ("  pull_policy: never\n", "", "coordinator-2: tries to pull"),
    (":8190:8090", ":8290:8090", "coordinator-2: the ports are"),
    (':8191:8091"', ':8191:8091"\n      - "8192:8092"', "coordinator-2: the ports are"),
]

# Violations for one file each: file, text that occurs once, its replacement, part of the expected message.
VIOLATIONS = [
    *[(file, *violation) for file in (STATEFUL_SET, DEPLOYMENT) for violation in POD_VIOLATIONS],
    *[(file, *violation) for file in (COMPOSE, COMPOSE_POSTGRES) for violation in COMPOSE_VIOLATIONS],
    # Found by kubectl, the schemas and hadolint.
    (STATEFUL_SET, "  serviceName:", "  serviceNam:", "serviceNam"),
    (STATEFUL_SET, "  replicas: 3", '  replicas: "3"', "spec.replicas"),
    (STATEFUL_SET, "apiVersion: apps/v1", "apiVersion: apps/v1beta1", "schema for kind StatefulSet"),
    (STATEFUL_SET, "kind: StatefulSet", "kind: StatefulSet: x", "mapping values are not allowed"),
    ("Dockerfile", "--yes --no-install", "--no-install", "DL3014"),
    (COMPOSE, "stop_grace_period:", "stop_grace:", "stop_grace"),
    # The Dockerfile.
    ("Dockerfile", "=debian:trixie-20260918-slim@sha256:a", "=debian:trixie-slim@sha256:", "is not pinned"),
    ("Dockerfile", "=rust:1.95.0", "=rust:1.70.0", "Cargo.toml requires Rust"),
    ("Dockerfile", "USER 65532:65532", "USER coordinator", "is not numeric"),
    ("Dockerfile", "ENV DATA_PATH=/data", "ENV DATA_PATH=/data CONFIG_PATH=/config/config.yaml", "sets CONFIG_PATH"),
    ("Dockerfile", "WORKDIR /config", "WORKDIR /data", "WORKDIR is not /config"),
    ("Dockerfile", "HEALTHCHECK --", "# --", "has no HEALTHCHECK"),
    # The compose file for Raft.
    (COMPOSE, 'CLUSTER_REPLICAS: "3"', 'CLUSTER_REPLICAS: "2"', "CLUSTER_REPLICAS is 2"),
    (COMPOSE, "coordinator-2:8092,", "", "expected coordinator-1:8092,coordinator-2:8092"),
    (COMPOSE, "- data-2:/data", "- data-1:/data", "coordinator-2: has no volume of its own"),
    # The compose file for PostgreSQL.
    (COMPOSE_POSTGRES, "  coordinator-2:\n", "  other:\n    image: x\n  coordinator-2:\n", "2 other services"),
    (POSTGRES_BUDGET, "AlwaysAllow", "IfHealthyBudget", "cannot be drained while the database is down"),
    (COMPOSE_POSTGRES, "coordinator@postgres:5432", "coordinator@other:5432", "DATABASE_URL is"),
    (COMPOSE_POSTGRES, "coordinator@postgres:5432", "coordinator:x@postgres:5432", "DATABASE_URL shows a password"),
    (COMPOSE_POSTGRES, "  POSTGRES_DB: zephyrfs", "  POSTGRES_DB: other", "DATABASE_URL is"),
    (COMPOSE_POSTGRES, "  DATABASE_PASSWORD_FILE: /run/", "  DATABASE_PASSWORD_FILE: /", "DATABASE_PASSWORD_FILE is"),
    (COMPOSE_POSTGRES, "POSTGRES_PASSWORD_FILE: /run/secrets/d", "POSTGRES_PASSWORD: d", "POSTGRES_PASSWORD shows"),
    (COMPOSE_POSTGRES, "\n  secrets: [database-password]", "", "coordinator-1: does not get the secret"),
    (COMPOSE_POSTGRES, "\n    secrets: [database-password]", "", "postgres: does not get the secret"),
    (COMPOSE_POSTGRES, "REPLICA_NAME: coordinator-2", "CLUSTER_REPLICAS: 2", "is only for Raft"),
    (COMPOSE_POSTGRES, '  tmpfs: ["/data:ro"]\n', "", "coordinator-1: /data is not a read-only tmpfs"),
    (
        COMPOSE_POSTGRES,
        '  tmpfs: ["/data:ro"]',
        "  tmpfs: [/data:ro]\n  volumes: [database:/data]",
        "coordinator-1: /data is not a read-only tmpfs",
    ),
    (COMPOSE_POSTGRES, "service_healthy", "service_started", "does not wait until postgres is healthy"),
    (COMPOSE_POSTGRES, "    healthcheck:", "    x-healthcheck:", "postgres: has no healthcheck"),
    (COMPOSE_POSTGRES, "    stop_grace_period: 60s\n", "", "postgres: has no stop_grace_period"),
    (COMPOSE_POSTGRES, "    user: postgres", "    ports: ['5432:5432']", "postgres: publishes a port"),
    (COMPOSE_POSTGRES, "- database:/var/lib/postgresql/data", "- database:/data", "in a named volume"),
    (COMPOSE_POSTGRES, "image: postgres:15", "image: postgres:latest", "has no major version"),
    (COMPOSE_POSTGRES, "file: ./database-password", "environment: PASSWORD", "is not a file that git ignores"),
    (ALERTS, "store_disk_up == 0", "store_disk_up ==", "StoreDiskFailed"),
    (ALERTS, "store_disk_up == 0", "store_disk_up == 2", "StoreDiskFailed does not fire"),
    (ALERTS, "< bool 660", "< bool 0", "is the leader when it stops: expected no alert"),
    (ALERTS, "alert: StoreDiskFailed", "alert: StoreDisk", "StoreDisk is not explained"),
    (ALERTS, "#storediskfailed", "#storefillsup", "StoreDiskFailed does not name its section"),
    (ALERTS, "coordinator_repair_braked == 1", "coordinator_brake == 1", "coordinator_brake is no metric"),
    (COMPOSE_STORAGE, "STORE_ID: store-2", "STORE_ID: store-1", "store-2: STORE_ID is"),
    (COMPOSE_STORAGE, "[store-2:/data]", "[store-1:/data]", "store-2: has no volume of its own"),
    (COMPOSE_STORAGE, "STORE_ZONE: b", "STORE_SUITE: b", "STORE_SUITE is not a setting"),
    (STORAGE, "fieldPath: metadata.name\n", "fieldPath: metadata.uid\n", "STORE_ID is not the name of the pod"),
    (STORAGE, "value: 30s", "value: 5s", "CoreDNS may still answer with its old address"),
    (STORAGE, "path: /ready", "path: /live", "readinessProbe does not request /ready on port chunks"),
    *[(file, *violation) for file in (COMPOSE_SECURE, COMPOSE_POSTGRES_SECURE) for violation in SECURE_VIOLATIONS],
    # Rendered manifests for Raft.
    (FIVE, "replicas: 5", "replicas: 4", "has 4 replicas, but CLUSTER_REPLICAS is 5"),
    (FIVE, "replicas: 5", "replicas: 4", "4 replicas tolerate no more failures"),
    (STATEFUL_SET, "podManagementPolicy: Parallel", "podManagementPolicy: OrderedReady", "not Parallel"),
    (STATEFUL_SET, "serviceName: coordinator-peers", "serviceName: other", "there is no Service other"),
    (PEERS, "  clusterIP: None", "", "is not headless"),
    (PEERS, "publishNotReadyAddresses: true", "publishNotReadyAddresses: false", "no cluster can form"),
    (PEERS, "port: 8092", "port: 8093", "has no port 8092"),
    (STATEFUL_SET, "value: coordinator-peers:8092", "value: coordinator:8092", "CLUSTER_PEERS is"),
    (STATEFUL_SET, ".svc:8092", ".svc:8093", "PEER_ADVERTISE is"),
    (STATEFUL_SET, "- name: REPLICA_NAME", "- name: REPLICA", "$(REPLICA_NAME), which is not defined"),
    (PEERS, "  selector:\n    app.kubernetes.io/name: coo", "  selector:\n    app: coo", "selects no replica"),
    (PEERS, "targetPort: peers", "targetPort: grpc", "targetPort grpc is not port 8092"),
    (BUDGET, "      app.kubernetes.io/name: coo", "      app: coo", "Budget coordinator selects no replica"),
    (BUDGET, "maxUnavailable: 1", "maxUnavailable: 2", "maxUnavailable is not 1"),
    (POLICY, "        - port: 8080", "        - port: 8092", "to others than replicas"),
    (STATEFUL_SET, "mountPath: /data", "mountPath: /dat", "/data is not a persistent volume"),
    (STATEFUL_SET, "              memory: 512Mi", "              cpu: 500m", "a limit of 500m CPUs"),
    (POLICY, "        - port: 8091", "        - port: 8099", "no NetworkPolicy allows connections to port 8091"),
    (POLICY, "- podSelector: {}", "- namespaceSelector: {}", "port 8080 is open to other namespaces"),
    (MONITOR, "port: metrics", "port: http", "selects 0 Services"),
    # Rendered manifests for PostgreSQL.
    (DEPLOYMENT, "replicas: 2", "replicas: 1", "only 1 instance"),
    (DEPLOYMENT, "maxUnavailable: 0", "maxUnavailable: 1", "does not start a new instance before"),
    (DEPLOYMENT, "    type: RollingUpdate\n    rollingUpdate:", "    x:", "Additional properties"),
    (
        DEPLOYMENT,
        "- topologyKey: kubernetes.io/hostname\n          maxSkew: 1\n          whenUnsatisfiable: ScheduleAnyway",
        "- topologyKey: kubernetes.io/hostname\n          maxSkew: 1\n          whenUnsatisfiable: DoNotSchedule",
        "an update hangs",
    ),
    (
        DEPLOYMENT,
        "      containers:\n",
        "      affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}}\n"
        "      containers:\n",
        "an update hangs",
    ),
    (DEPLOYMENT, "topologyKey: kubernetes.io/hostname", "topologyKey: rack", "not spread over machines"),
    (DEPLOYMENT, "mountPath: /data", "mountPath: /dat", "/data is not an emptyDir"),
    (
        DEPLOYMENT,
        "emptyDir:\n            sizeLimit: 16Mi",
        "persistentVolumeClaim: {claimName: x}",
        "there is a PersistentVolumeClaim",
    ),
    (
        DEPLOYMENT,
        "              containerPort: 8091",
        "              containerPort: 8091\n            - name: peers\n              containerPort: 8092",
        "the container has the ports [8080, 8090, 8091, 8092]",
    ),
    (DEPLOYMENT, "            - name: DATABASE_URL", "            - name: PEER_PORT", "PEER_PORT is only for Raft"),
    (
        DEPLOYMENT,
        "            - name: DATABASE_URL",
        "            - name: LOG_LEVEL",
        "DATABASE_URL does not come from",
    ),
    (
        DEPLOYMENT,
        "                  key: url",
        "                  key: url\n                  optional: true",
        "is optional",
    ),
    (
        DEPLOYMENT,
        "          ports:\n",
        "            - name: DATABASE_PASSWORD\n              value: x\n          ports:\n",
        "DATABASE_PASSWORD does not come from a Secret",
    ),
    (DEPLOYMENT, "database.type=postgres", "database.type=redb", "do not require PostgreSQL"),
    (POSTGRES_OVERLAY, "  - deployment.yaml", "  - deployment.yaml\n  - secret.example.yaml", "a Secret is rendered"),
    (POSTGRES_OVERLAY, "resources:\n", "namePrefix: other-\nresources:\n", "Service coordinator differs from the base"),
    (POSTGRES_OVERLAY, "name: coordinator-peers", "name: coordinator-metrics", "Service coordinator-metrics differs"),
    (POSTGRES_OVERLAY, "name: coordinator-peers", "name: coordinator-metrics", "Service coordinator-peers differs"),
    (POSTGRES_POLICY, "        - port: 8080", "        - port: 8092", "opens port 8092"),
    (
        POSTGRES_POLICY,
        "        - port: 8080",
        "        - port: 8079",
        "no NetworkPolicy allows connections to port 8080",
    ),
    (POSTGRES_POLICY, "  ingress:", "  policyTypes: [Ingress, Egress]\n  ingress:", "blocks connections to port 5432"),
    (EXAMPLE, "name: coordinator-database", "name: other", "is not the Secret that DATABASE_URL comes from"),
    (EXAMPLE, "  url: <", "  uri: <", "is not the Secret that DATABASE_URL comes from"),
    (
        EXAMPLE,
        "url: <postgres://user:password@host:5432/zephyrfs>",
        "url: postgres://u@h/d",
        "that the coordinator would accept",
    ),
    (EXAMPLE, "stringData:", "stringDate:", "stringDate"),
    (DEPLOYMENT, "lost with it.\n              readOnly: true", "", "backups can fill it"),
    (COMPOSE_POSTGRES, '"/data:ro"', "/data", "fills with backups"),
    # TLS.
    ("k8s/overlays/secure/kustomization.yaml", "  - path: service.yaml\n", "", "port http does not speak http"),
    (
        "k8s/overlays/storage-secure/tls.yaml",
        "HTTPS\n          readinessProbe",
        "HTTP\n          readinessProbe",
        "livenessProbe has the wrong scheme",
    ),
    # Volunteers and relays.
    ("config/compose-volunteer.yaml", "network_mode: host", "network_mode: bridge", "cannot register its LAN address"),
    (COMPOSE_RELAY, "network_mode: host", "network_mode: bridge", "may not see its clients' addresses"),
    (COMPOSE_RELAY, "GATEWAY_RELAY_RATE:", "RELAY_RATE:", "RELAY_RATE is not a setting"),
    (COMPOSE_RELAY, "target: /certs/ca.crt", "target: /certs", "must mount the CA certificate"),
    (COMPOSE_RELAY, "8073/ready", "8072/ready", "the health check does not request"),
    (CHART_RELAY, "externalTrafficPolicy: Local", "externalTrafficPolicy: Cluster", "hides the clients' addresses"),
    (CHART_RELAY, "tcp-9400, port: 9400", "tcp-9400, port: 9401", "the Service publishes"),
    (CHART_RELAY, "[::]:8073", "0.0.0.0:8073", "do not listen on both IPv4 and IPv6"),
    (CHART_RELAY, "- ports: [{port: 9400}]", "- ports: [{port: 9401}]", "the NetworkPolicy opens"),
    (CHART_RELAY, "type: Recreate", "type: RollingUpdate", "several pods"),
    (CHART_RELAY, "items: [{key: ca.crt, path: ca.crt}]", "optional: false", "more than the CA certificate"),
    (CHART_RELAY, "name: GATEWAY_METRICS_LISTEN", "name: METRICS_LISTEN", "METRICS_LISTEN is not a setting"),
    # Documented steps.
    (
        "docs/operations/install.md",
        "build -t zephyrfs/coordinator:",
        "build -t zephyrfs/coordinator:9",
        "Cargo.toml requires",
    ),
    ("docs/operations/install.md", "chown -R 65532", "chown -R 1000", "does not give volumes"),
    ("k8s/README.md", "coordinator --cascade=orphan", "coordinator", "no steps to enlarge the volumes of coordinator"),
    # The chart.
    (CHART_PATCHES, '$key "off"', "$key false", "`mode: off` of the default configuration is rendered as false"),
    (CHART_PATCHES, "$key (int64 $value)", "$key $value", "`max_file_size: 1152921504606846976` of the default"),
    (CHART_PATCHES, '"labels" $.labels', '"labels" $.extraLabels', "volumeClaimTemplates has changed"),
    (CHART, '"health.tls=true"', '"log.level=info"', "the metrics of coordinator are not scraped with TLS"),
    (CHART, '"role" "monitor"', '"role" "viewer"', "has no certificate of a monitor"),
    (CHART, '"storage-monitoring/servicemonitor" ', "", "no ServiceMonitor selects store"),
    (CHART, ' "storage-monitoring/networkpolicy"', "", "Prometheus cannot reach store"),
    (CHART, '$hosts := list "store" ', "$hosts := list ", "ServiceMonitor store expects a name"),
    (CHART, '"name" $id "role"', '"name" "store" "role"', "store-0 has no certificate for its id"),
    ("k8s/chart/templates/recovery-key.yaml", 'if lookup "v1" "Secret" $namespace ""', "if true", "only renders"),
    ("k8s/chart/Chart.yaml", "\nversion: ", "\nversion: 9", "the version in Cargo.toml requires"),
    ("k8s/chart/values.yaml", "separateMachines: true", "separate: true", "additional properties 'separate'"),
    (CHART, '"name" "CLUSTER_REPLICAS"', '"name" "REPLICAS"', "StatefulSet coordinator differs from k8s/overlays/five"),
    (CHART_PATCHES, '"storageClassName"', '"storageClass"', "storageClass"),
    (CHART_PATCHES, '{{ $_ := set $container "imagePullPolicy" . }}', "", "the value Never has no effect"),
]


def replace_once(file: Path, old: str, new: str) -> str | None:
    """Replaces `old`, which must occur exactly once, and returns an error if it does not."""
    text = file.read_text(encoding="utf-8")
    if text.count(old) != 1:
        return f"{old!r} occurs {text.count(old)} times in {file.name}, expected once"
    file.write_text(text.replace(old, new), encoding="utf-8")
    return None


def copy(repository: Path, root: Path) -> None:
    for name in COPIED:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        if (repository / name).is_dir():
            # The chart refers to the other manifests by links.
            shutil.copytree(repository / name, root / name, symlinks=True)
        else:
            shutil.copy(repository / name, root / name)


def self_test(repository: Path, check_one: Callable[[Path, str], Iterable[str]]) -> int:
    """Tests all violations and returns the exit code. `check_one` checks the part that a file belongs to."""
    failures = []
    for file, old, new, message in VIOLATIONS:
        with tempfile.TemporaryDirectory() as directory:
            root = Path(directory)
            copy(repository, root)
            error = replace_once(root / file, old, new)
            found = []
            for problem in [] if error else check_one(root, file):
                found.append(problem)
                # The remaining checks can take seconds.
                if message in problem:
                    break
        if error:
            failures.append(error)
        elif not any(message in problem for problem in found):
            failures.append(f"not found: {new.strip()!r} in {file}; found instead: {found}")
    for failure in failures:
        print(f"check-manifests: self-test: {failure}", file=sys.stderr)
    print(f"check-manifests: self-test: {len(VIOLATIONS)} violations, {len(failures)} failures")
    return 1 if failures else 0
