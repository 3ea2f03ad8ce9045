"""Reads the facts that the manifests must match from the program, the workspace and the image."""

from __future__ import annotations

import re
from pathlib import Path

SETTINGS = [Path("src/coordinator/src/config/table.rs"), Path("src/coordinator/src/config/sections.rs")]
# Options of the command line that can also be set in the environment.
OPTIONS = [
    Path("src/cli/src/arguments.rs"),
    Path("src/tls/src/credential_args.rs"),
    Path("src/store/src/args.rs"),
]
GATEWAY_OPTIONS = Path("src/gateway/src/args.rs")
IMAGE = "zephyrfs/coordinator"
# Port for Raft and forwarded requests between replicas.
PEER_PORT = 8092


class Facts:
    """Facts of the repository at `root`. A missing fact ends the program, because nothing would be checked by it."""

    def __init__(self, root: Path) -> None:
        cargo = (root / "Cargo.toml").read_text(encoding="utf-8")
        dockerfile = (root / "Dockerfile").read_text(encoding="utf-8")
        settings = "".join((root / file).read_text(encoding="utf-8") for file in SETTINGS)
        version = find(r'^version = "([^"]+)"', cargo, "Cargo.toml")
        self.image = f"{IMAGE}:{version}"
        self.rust = find(r'^rust-version = "([^"]+)"', cargo, "Cargo.toml")
        self.user = find(r"^USER (\S+)", dockerfile, "Dockerfile")
        self.ports = {int(port) for port in find(r"^EXPOSE ([\d ]+)$", dockerfile, "Dockerfile").split()}
        self.data_path = find(r"^VOLUME (\S+)$", dockerfile, "Dockerfile")
        self.variables = set(re.findall(r'\.env\("([A-Z_]+)"\)', settings)) | {"CONFIG_PATH"}
        for file in OPTIONS:
            self.variables |= variables_of_options(root / file)
        self.gateway_variables = variables_of_options(root / GATEWAY_OPTIONS)
        if len(self.variables) < 2:
            raise SystemExit(f"check-manifests: no environment variables found in {SETTINGS}")


def variables_of_options(file: Path) -> set[str]:
    return set(re.findall(r'env = "([A-Z_]+)"', file.read_text(encoding="utf-8")))


def find(pattern: str, text: str, file: str) -> str:
    found = re.search(pattern, text, re.MULTILINE)
    if not found:
        raise SystemExit(f"check-manifests: {file} has no match for {pattern}")
    return found[1]
