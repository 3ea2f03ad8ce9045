"""SeaweedFS, for comparisons."""

import subprocess
from pathlib import Path

from lib.launcher import Launcher, Process, free_ports, wait_for

MASTER_OPTIONS = ["-peers=none", "-telemetry=false", "-defaultReplication=002", "-volumeSizeLimitMB=1024"]


def http_url(address: str) -> str:
    return f"http://{address.rpartition('.')[0]}"


class SeaweedFs:
    """A master, three volume servers and a filer. Files get three copies."""

    def __init__(self, launcher: Launcher) -> None:
        self.launcher = launcher
        self.servers: list[Process] = []
        for folder in ("master", "filer", "volume-0", "volume-1", "volume-2"):
            (launcher.root / folder).mkdir()
        master = "-master=" + self.start("master", "-ip=127.0.0.1", "-mdir=master", *MASTER_OPTIONS)
        for number in range(3):
            self.start("volume", "-ip=127.0.0.1", f"-dir=volume-{number}", master, "-max=100")
        self.filer = self.start("filer", "-ip=127.0.0.1", "-defaultStoreDir=filer", master, "-localSocket=filer/socket")

    def start(self, kind: str, *options: str) -> str:
        """Returns the address in the notation of SeaweedFS, which appends the gRPC port after a dot."""
        port, grpc = free_ports(2)
        self.launcher.stack.callback(Path(f"/tmp/seaweedfs-{kind}-grpc-{grpc}.sock").unlink, missing_ok=True)
        listeners = ["-ip.bind=127.0.0.1", f"-port={port}", f"-port.grpc={grpc}"]
        self.servers.append(self.launcher.start("weed", "-logtostderr=true", kind, *options, *listeners))
        return f"127.0.0.1:{port}.{grpc}"

    def wait_until_ready(self) -> None:
        upload = ["curl", "--silent", "--fail", "--form", "file=@/proc/cpuinfo", f"{http_url(self.filer)}/first"]
        wait_for(lambda: subprocess.run(upload, capture_output=True, check=False).returncode == 0, "SeaweedFS", pause=1)

    def put(self, folder: str, *options: str) -> None:
        self.launcher.run("weed", "filer.copy", *options, folder, f"http://{self.filer}/")

    def get(self, folder: str, target: str) -> None:
        """Downloads the files that the local folder has."""
        names = (path.name for path in (self.launcher.root / folder).iterdir())
        config = "".join(f"url={http_url(self.filer)}/{folder}/{name}\noutput={target}/{name}\n" for name in names)
        options = ["--no-progress-meter", "--fail", "--parallel", "--parallel-max", "16", "--create-dirs"]
        subprocess.run(["curl", *options, "--config", "-"], cwd=self.launcher.root, input=config, text=True, check=True)
