"""Renders a kustomization, validates the result against the schemas of Kubernetes, and applies the rules."""

from __future__ import annotations

import functools
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

from lib.manifests.facts import Facts
from lib.manifests.objects import Objects
from lib.manifests.rules import RULES
from lib.manifests.rules_postgres import POSTGRES_RULES, example_secret_is_safe, services_match_base
from lib.manifests.rules_raft import RAFT_RULES

# Services on PostgreSQL must match the Services in this folder.
BASE = "k8s/base"
# Example of the Secret with the database URL. It is not rendered.
EXAMPLE = "secret.example.yaml"
# The oldest version that has every field used in the manifests, and the newest version with a schema.
VERSIONS = ["1.27", "1.37"]

# Kinds without a schema in Kubernetes itself. The rules still apply to them.
WITHOUT_SCHEMA = {"ServiceMonitor", "PrometheusRule", "Certificate", "Issuer"}


def check(root: Path, folder: Path, facts: Facts) -> Iterator[str]:
    """Yields the problems of the kustomization in `folder`."""
    documents, error = render(folder)
    if error:
        yield error
        return
    problems = [problem for document in documents for problem in schema_problems(document)]
    yield from problems
    # The rules expect valid objects.
    if problems:
        return
    objects = Objects(documents)
    for rule in RULES:
        yield from rule(objects, facts)
    if objects.are_storage_nodes():
        return
    for rule in POSTGRES_RULES if objects.use_postgres() else RAFT_RULES:
        yield from rule(objects, facts)
    if objects.use_postgres():
        base, error = render(root / BASE)
        yield from [error] if error else services_match_base(objects, Objects(base))
        yield from check_example(objects, folder / EXAMPLE)


def check_example(objects: Objects, file: Path) -> Iterator[str]:
    """Yields the problems of the example Secret, if the kustomization has one."""
    if file.exists():
        example = yaml.safe_load(file.read_text(encoding="utf-8"))
        problems = list(schema_problems(example))
        yield from problems or example_secret_is_safe(objects, example)


def render(folder: Path) -> tuple[list[dict[str, Any]], str | None]:
    """Returns the rendered objects, and the error if rendering failed."""
    result = subprocess.run(["kubectl", "kustomize", str(folder)], capture_output=True, text=True)
    return parse(result.stdout), result.stderr.strip() if result.returncode != 0 else None


def parse(text: str) -> list[dict[str, Any]]:
    """Uses libyaml, because the parser in Python takes longer than rendering."""
    return [document for document in yaml.load_all(text, yaml.CSafeLoader) if document]


def schema_problems(document: dict[str, Any]) -> Iterator[str]:
    yield from known_problems(json.dumps(document))


@functools.cache
def known_problems(text: str) -> tuple[str, ...]:
    """Validation is slow, and overlays and self-tests repeat most documents."""
    return tuple(validate(json.loads(text)))


def validate(document: dict[str, Any]) -> Iterator[str]:
    name = f"{document.get('kind')} {document.get('metadata', {}).get('name')}"
    if document.get("kind") in WITHOUT_SCHEMA:
        return
    for version in VERSIONS:
        try:
            kubernetes_validate.validate(document, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            field = ".".join(str(step) for step in error.path)
            yield f"{name}: not valid for Kubernetes {version}: {field}: {error.message}"
        except kubernetes_validate.SchemaNotFoundError as error:
            yield f"{name}: {error.message}"
