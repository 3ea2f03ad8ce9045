"""Real S3 clients, while a node, a gateway and the leader are killed."""

import io
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import requests
from support import BINARIES, MIB, TLS, create_upload, metric, put_part, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for


def test_clients_outlast_failures(tmp_path):
    source, large = tmp_path / "source", os.urandom(20 * MIB)
    (source / "ü b").mkdir(parents=True)
    for number, size in enumerate([0, 18 * MIB, *range(1, 30_000, 1_000)]):
        (source / "ü b" / f"{number}+.bin").write_bytes(os.urandom(size))
    with ThreadPoolExecutor(3) as pool, deployed(BINARIES, replicas=3, nodes=4, is_secure=True) as network:
        plain, secure, key = (
            network.add_gateway(),
            network.add_gateway(*TLS),
            network.access_key(network.token("client")),
        )
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(tmp_path),
            "RESTIC_PASSWORD": "test",
            "AWS_ACCESS_KEY_ID": key[0],
            "AWS_SECRET_ACCESS_KEY": key[1],
        }

        def run(*command):
            subprocess.run(command, env=environment, cwd=tmp_path, check=True, timeout=400)

        def rclone(gateway, *arguments):
            access = [
                f"--s3-endpoint={gateway.s3}",
                f"--s3-access-key-id={key[0]}",
                f"--s3-secret-access-key={key[1]}",
                f"--ca-cert={network.ca}",
            ]
            run("rclone", *arguments, "source", ":s3:rclone", "--s3-provider=Other", "--s3-upload-cutoff=5M", *access)

        def restic(gateway, *arguments):
            run("restic", f"--repo=s3:{gateway.s3}/restic", f"--cacert={network.ca}", "--no-cache", *arguments)

        first, second = (s3_client(gateway, key, network.ca, attempts=10) for gateway in (plain, secure))
        restic(plain, "init")
        first.create_bucket(Bucket="boto")
        upload = create_upload(first, "boto", "continued")
        parts = [put_part(first, upload, 1, large[: 5 * MIB])]
        leader = network.leader()
        before = metric(plain, "gateway_received_bytes_total")
        jobs = [
            pool.submit(rclone, plain, "sync", "--bwlimit=3M"),
            pool.submit(restic, plain, "backup", "source", "--limit-upload=3000"),
            pool.submit(second.upload_fileobj, io.BytesIO(large), "boto", "large"),
        ]
        wait_for(lambda: metric(plain, "gateway_received_bytes_total") > before, "the first transfers")
        for process in (network.nodes[0], network.replicas[leader], plain.process):
            process.kill()
            process.wait()
        assert not all(job.done() for job in jobs)
        network.add_gateway(s3=plain.s3.split("//")[1])
        parts.append(put_part(second, upload, 2, large[5 * MIB :]))
        second.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        for job in jobs:
            job.result()

        for client, name in [(first, "large"), (second, "continued")]:
            assert client.get_object(Bucket="boto", Key=name)["Body"].read() == large
        rclone(secure, "check")
        rclone(secure, "check", "--download")
        restic(secure, "check", "--read-data", "--no-lock")
        restic(secure, "restore", "latest", "--target=restored")
        run("diff", "-r", "source", "restored/source")

        for process in network.replicas.values():
            process.kill()
            process.wait()
        assert [requests.get(f"{secure.metrics}/{probe}").status_code for probe in ("live", "ready")] == [200, 503]
