"""Checks the compose files: their schema, and that the settings of their services match."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import check_jsonschema
import yaml
from click.testing import CliRunner

from lib.manifests.facts import IMAGE, PEER_PORT, Facts

# Services of a compose file by name.
Services = dict[str, dict[str, Any]]


def check(root: Path, file: str, facts: Facts) -> Iterator[str]:
    """Yields the problems of one of FILES."""
    problems = list(schema_problems(root / file))
    yield from problems
    if problems:
        return
    content = yaml.safe_load((root / file).read_text(encoding="utf-8"))
    for name, service in content["services"].items():
        content["services"][name] = extended(root / file, service)
    coordinators = {
        name: service
        for name, service in content["services"].items()
        if service["image"].startswith(f"{IMAGE}:") and "entrypoint" not in service
    }
    for number, (name, service) in enumerate(coordinators.items()):
        yield from (f"{name}: {problem}" for problem in coordinator_problems(name, number, service, facts))
    for name, service in content["services"].items():
        for setting in ("healthcheck", "stop_grace_period"):
            # Commands that users run end by themselves.
            if setting not in service and "profiles" not in service:
                yield f"{name}: has no {setting}"
    yield from build_problems(content["services"], facts)
    yield from FILES[file](root / file, content, coordinators, facts)


def build_problems(services: Services, facts: Facts) -> Iterator[str]:
    builders = [name for name, service in services.items() if "build" in service]
    if len(builders) != 1:
        yield f"{len(builders)} services build the image, expected one: parallel builds of one tag can fail"
    for name, service in services.items():
        if service["image"] == facts.image and service.get("pull_policy") != "never":
            yield f"{name}: tries to pull the image that is built here"


def extended(file: Path, service: dict[str, Any]) -> dict[str, Any]:
    """Returns a service together with what it takes from another compose file, as Docker combines them."""
    if "extends" not in service:
        return service
    source = yaml.safe_load((file.parent / service["extends"]["file"]).read_text(encoding="utf-8"))
    combined: dict[str, Any] = dict(source["services"][service["extends"]["service"]])
    for setting, value in service.items():
        if isinstance(value, dict) and isinstance(combined.get(setting), dict):
            combined[setting] = combined[setting] | value
        elif isinstance(value, list) and isinstance(combined.get(setting), list):
            combined[setting] = combined[setting] + value
        elif setting != "extends":
            combined[setting] = value
    return combined


def coordinator_problems(name: str, number: int, service: dict[str, Any], facts: Facts) -> Iterator[str]:
    """Applies the rules for every coordinator, on Raft or on PostgreSQL. `number` counts from 0."""
    settings = service.get("environment", {})
    yield from differences(settings, {"REPLICA_NAME": name})
    for variable in sorted(settings.keys() - facts.variables):
        yield f"{variable} is not a setting of the coordinator"
    if service["image"] != facts.image:
        yield f"the image is {service['image']}, but the version in Cargo.toml requires {facts.image}"
    container_ports = sorted(facts.ports - {PEER_PORT})
    ports = [f"${{PUBLISH_ON:-127.0.0.1}}:{port + 100 * number}:{port}" for port in container_ports]
    if service["ports"] != ports:
        yield f"the ports are {service['ports']}, expected {ports}"


def differences(settings: dict[str, Any], expected: dict[str, str]) -> Iterator[str]:
    for variable, value in expected.items():
        if settings.get(variable) != value:
            yield f"{variable} is {settings.get(variable)}, expected {value}"


def check_raft(_file: Path, _content: dict[str, Any], replicas: Services, facts: Facts) -> Iterator[str]:
    """Checks that the replicas form one cluster and that each has its own volume."""
    peers = ",".join(f"{name}:{PEER_PORT}" for name in replicas)
    volumes = set()
    for name, service in replicas.items():
        settings = service.get("environment", {})
        expected = {"CLUSTER_REPLICAS": str(len(replicas)), "CLUSTER_PEERS": peers}
        yield from (f"{name}: {problem}" for problem in differences(settings, expected))
        volume = next((mount for mount in service["volumes"] if mount.endswith(f":{facts.data_path}")), None)
        if volume is None or volume in volumes:
            yield f"{name}: has no volume of its own at {facts.data_path}"
        volumes.add(volume)


def check_secure(file: Path, content: dict[str, Any], replicas: Services, facts: Facts) -> Iterator[str]:
    """Checks that every replica has its own certificate, in addition to the rules for replicas."""
    yield from check_raft(file, content, replicas, facts)
    yield from certificate_problems(replicas)


def check_postgres_secure(file: Path, content: dict[str, Any], instances: Services, facts: Facts) -> Iterator[str]:
    """Checks that every instance has its own certificate, in addition to the rules for instances."""
    yield from check_postgres(file, content, instances, facts)
    yield from certificate_problems(instances)


def check_volunteer(_file: Path, content: dict[str, Any], _replicas: Services, facts: Facts) -> Iterator[str]:
    """Checks that the node keeps its credentials and its chunks, and knows its addresses."""
    store = content["services"]["store"]
    yield from differences(store["environment"], {"STORE_DATA": facts.data_path})
    if store["image"] != facts.image or store["volumes"] != [f"data:{facts.data_path}"]:
        yield f"store: needs the image {facts.image}, and a volume at {facts.data_path}"
    if store.get("network_mode") != "host":
        yield "store: cannot register its LAN address without the host's network"


def check_relay(_file: Path, content: dict[str, Any], _replicas: Services, facts: Facts) -> Iterator[str]:
    """Checks that the relay sees its clients' addresses, and gets no file but the CA certificate."""
    relay = content["services"]["relay"]
    settings = relay["environment"]
    for variable in sorted(settings.keys() - facts.gateway_variables):
        yield f"relay: {variable} is not a setting of the relay"
    if relay["image"] != facts.image:
        yield f"relay: the image is {relay['image']}, expected {facts.image}"
    if relay.get("network_mode") != "host":
        yield "relay: may not see its clients' addresses without the host's network"
    if [mount["target"] for mount in relay["volumes"]] != [settings.get("COORDINATOR_CA_FILE")]:
        yield "relay: must mount the CA certificate, and nothing else"
    if f"http://{settings.get('GATEWAY_METRICS_LISTEN')}/ready" not in relay.get("healthcheck", {}).get("test", []):
        yield "relay: the health check does not request /ready at GATEWAY_METRICS_LISTEN"


def certificate_problems(coordinators: Services) -> Iterator[str]:
    for name, service in coordinators.items():
        certificate = {"TLS_CERT_FILE": f"/certs/{name}.crt", "TLS_KEY_FILE": f"/certs/{name}.key"}
        expected = certificate | {"TLS_MODE": "required", "AUTH_MODE": "enforce", "TLS_CA_FILE": "/certs/ca.crt"}
        yield from (f"{name}: {problem}" for problem in differences(service["environment"], expected))
        if not any(is_certificates(mount) for mount in service["volumes"]):
            yield f"{name}: does not get the certificates"


def is_certificates(mount: str) -> bool:
    return mount.endswith(":/certs:ro")


def check_postgres(file: Path, content: dict[str, Any], instances: Services, facts: Facts) -> Iterator[str]:
    """Checks that the instances store nothing themselves and that only they can reach the database."""
    others = content["services"].keys() - instances.keys()
    if len(instances) < 2 or len(others) != 1:
        yield f"{len(instances)} coordinators and {len(others)} other services, expected at least 2 and one database"
        return
    (database,) = others
    server = content["services"][database]
    environment = server.get("environment", {})
    secret = environment.get("POSTGRES_PASSWORD_FILE", "").removeprefix("/run/secrets/")
    url = f"postgres://{environment.get('POSTGRES_USER')}@{database}:5432/{environment.get('POSTGRES_DB')}"
    for name, service in instances.items():
        settings = service.get("environment", {})
        expected = {"DATABASE_URL": url, "DATABASE_PASSWORD_FILE": f"/run/secrets/{secret}"}
        yield from (f"{name}: {problem}" for problem in differences(settings, expected))
        for variable in settings:
            if variable.startswith(("CLUSTER_", "PEER_")):
                yield f"{name}: {variable} is only for Raft replicas"
        volumes = [mount for mount in service.get("volumes", []) if not is_certificates(mount)]
        if volumes or f"{facts.data_path}:ro" not in service.get("tmpfs", []):
            yield f"{name}: {facts.data_path} is not a read-only tmpfs, so it leaves a volume or fills with backups"
        if service.get("depends_on", {}).get(database, {}).get("condition") != "service_healthy":
            yield f"{name}: does not wait until {database} is healthy"
    for name, service in content["services"].items():
        if service.get("secrets") != [secret]:
            yield f"{name}: does not get the secret {secret}"
        for variable, value in service.get("environment", {}).items():
            if variable.endswith("PASSWORD") or urlsplit(str(value)).password:
                yield f"{name}: {variable} shows a password to everyone who can inspect containers"
    if "ports" in server:
        yield f"{database}: publishes a port"
    if not any(mount.endswith(":/var/lib/postgresql/data") for mount in server.get("volumes", [])):
        yield f"{database}: does not store its data in a named volume"
    tag = server["image"].partition(":")[2]
    if not tag[:1].isdigit():
        yield f"{database}: the image {server['image']} has no major version; another version cannot read the data"
    # A secret from the environment is copied into the container, which fails if the root file system is read-only.
    source = content.get("secrets", {}).get(secret, {}).get("file", "")
    ignored = (file.parent / ".gitignore").read_text(encoding="utf-8").splitlines()
    if source.replace("./", "/", 1) not in ignored:
        yield f"the secret {secret} is not a file that git ignores"


def check_storage(file: Path, content: dict[str, Any], replicas: Services, facts: Facts) -> Iterator[str]:
    """Checks that every storage node has its own id and volume, in addition to the rules for replicas."""
    yield from check_raft(file, content, replicas, facts)
    stores = {name: service for name, service in content["services"].items() if service.get("entrypoint") == ["store"]}
    if len(stores) < 3:
        yield f"{len(stores)} storage nodes, expected at least one for each copy"
    coordinators = ",".join(f"http://{name}:8080" for name in replicas)
    for name, service in stores.items():
        expected = {
            "STORE_ID": name,
            "STORE_HOST": name,
            "STORE_ADVERTISE": f"{name}:9000",
            "STORE_COORDINATOR": coordinators,
            "STORE_DATA": facts.data_path,
        }
        settings = service["environment"]
        yield from (f"{name}: {problem}" for problem in differences(settings, expected))
        for variable in sorted(settings.keys() - facts.variables):
            yield f"{name}: {variable} is not a setting of the storage node"
        if service["image"] != facts.image:
            yield f"{name}: the image is {service['image']}, expected {facts.image}"
        if service["volumes"] != [f"{name}:{facts.data_path}"]:
            yield f"{name}: has no volume of its own at {facts.data_path}"


def schema_problems(file: Path) -> Iterator[str]:
    """Runs check-jsonschema in this process, because its start takes longer than a check."""
    arguments = ["--builtin-schema", "vendor.compose-spec", "--color", "never", str(file)]
    result = CliRunner().invoke(check_jsonschema.main, arguments, catch_exceptions=False)
    if result.exit_code != 0:
        yield " ".join(result.output.split())


# Compose file -> its additional rules.
FILES: dict[str, Callable[[Path, dict[str, Any], Services, Facts], Iterator[str]]] = {
    "config/compose.yaml": check_raft,
    "config/compose-secure.yaml": check_secure,
    "config/compose-storage.yaml": check_storage,
    "config/compose-volunteer.yaml": check_volunteer,
    "config/compose-relay.yaml": check_relay,
    "config/compose-postgres.yaml": check_postgres,
    "config/compose-postgres-secure.yaml": check_postgres_secure,
}
