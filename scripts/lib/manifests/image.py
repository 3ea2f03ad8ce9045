"""Checks the Dockerfile with hadolint and with rules for pinned versions, the user and the configuration."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from lib.manifests.facts import IMAGE, Facts

PAGE = "docs/operations/install.md"


def check(root: Path, facts: Facts) -> Iterator[str]:
    """Yields the problems."""
    yield from lint(root)
    text = (root / "Dockerfile").read_text(encoding="utf-8")
    defaults = {f"${{{name}}}": value for name, value in re.findall(r"^ARG (\w+)=(\S+)", text, re.MULTILINE)}
    bases = [defaults.get(base, base) for base in re.findall(r"^FROM (\S+)", text, re.MULTILINE)]
    for base in bases:
        if not re.fullmatch(r"[a-z/]+:[\w.-]+@sha256:[0-9a-f]{64}", base):
            yield f"{base} is not pinned by tag and digest"
    if not bases[0].startswith(f"rust:{facts.rust}"):
        yield f"is built with {bases[0]}, but Cargo.toml requires Rust {facts.rust}"
    if not re.fullmatch(r"[1-9]\d*:[1-9]\d*", facts.user):
        yield f"USER {facts.user} is not numeric and above 0, so Kubernetes cannot verify that it is not root"
    if re.search(r"^ENV .*CONFIG_PATH", text, re.MULTILINE):
        yield "sets CONFIG_PATH, so a container without a configuration file does not start"
    if not re.search(r"^ENV COORDINATOR_IN_CONTAINER=true$", text, re.MULTILINE):
        yield "lacks COORDINATOR_IN_CONTAINER, so the published ports of a plain `docker run` lead nowhere"
    if not re.search(r"^WORKDIR /config$", text, re.MULTILINE):
        yield "WORKDIR is not /config, so a config.yaml mounted there is ignored"
    if not re.search(r"^HEALTHCHECK ", text, re.MULTILINE):
        yield "has no HEALTHCHECK"


def check_page(root: Path, facts: Facts) -> Iterator[str]:
    """Yields the problems of the commands in PAGE."""
    text = (root / PAGE).read_text(encoding="utf-8")
    for image in sorted(set(re.findall(rf"{IMAGE}:\S+", text)) - {facts.image}):
        yield f"names {image}, but the version in Cargo.toml requires {facts.image}"
    if f"chown -R {facts.user} " not in text:
        yield f"does not give volumes of the previous server to {facts.user}"


def lint(root: Path) -> list[str]:
    """Returns the findings of hadolint."""
    command = ["hadolint", "--no-color", "--format", "tty", "Dockerfile"]
    result = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    findings = result.stdout.splitlines()
    if result.returncode != 0 and not findings:
        findings = [f"hadolint failed with exit code {result.returncode}"]
    return findings
