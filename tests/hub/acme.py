"""The ACME test server pebble, in the place of a public CA."""

import json
import ssl
from datetime import timedelta

from clock import LIBRARY
from cryptography import x509
from network import Server
from support import wait_for

CERTIFICATE_LIFETIME = timedelta(days=90)
MANAGEMENT_PORT = 15000


class AcmeServer:
    """Validates each order on port 443 of the name, and issues certificates by the shared clock."""

    def __init__(self, internet):
        self.host = Server(internet, "acme")
        self.name = internet.register_name("acme", [self.host.ip])
        self.directory_url = f"https://{self.name}/dir"
        # The certificate of the ACME API. It is unrelated to the root of the issued certificates.
        self.api_ca_file = self.host.directory / "ca.crt"
        self._create_api_certificate()

        settings = {
            "listenAddress": ":443",
            "managementListenAddress": f":{MANAGEMENT_PORT}",
            "certificate": "api.crt",
            "privateKey": "api.key",
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": int(CERTIFICATE_LIFETIME.total_seconds()),
        }
        (self.host.directory / "pebble.json").write_text(json.dumps({"pebble": settings}))
        env = {
            "LD_PRELOAD": LIBRARY,
            "PEBBLE_VA_NOSLEEP": "1",
            "PEBBLE_AUTHZREUSE": "0",
            # By default, it rejects requests at random.
            "PEBBLE_WFE_NONCEREJECT": "0",
        }
        self.process = self.host.start("pebble", ["pebble", "-config", "pebble.json"], env, cwd=self.host.directory)
        self.root = wait_for(self._fetch_root)
        self.root_file = self.host.directory / "root.crt"
        self.root_file.write_text(self.root)

    def _create_api_certificate(self):
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650"
        script = f"""
            {request} -subj /CN=acme-api -keyout ca.key -out ca.crt
            {request} -subj /CN={self.name} -keyout api.key -out api.crt -CA ca.crt -CAkey ca.key \\
                -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{self.name}
        """
        self.host.run(["sh", "-ec", script], {"LD_PRELOAD": LIBRARY})

    def _fetch_root(self):
        self.process.require_running()
        tls = ssl.create_default_context(cafile=self.api_ca_file)
        try:
            status, body = self.host.request("GET", f"https://{self.name}:{MANAGEMENT_PORT}/roots/0", tls=tls)
        except ConnectionError:
            return None
        assert status == 200, body
        return body.decode()

    def curl(self, machine, url, *options):
        """Returns the body of a successful response. Like a browser, it trusts only the public CA."""
        body = machine.directory / "body"
        body.write_bytes(b"")
        trust = ["--cacert", self.root_file, "--capath", "/nonexistent"]
        machine.run(["curl", "-sSf", "--output", body, *trust, *options, url], {"LD_PRELOAD": LIBRARY})
        return body.read_bytes()

    def certificate_of(self, name):
        """Returns the certificate that a browser gets from a host, or None if it cannot connect or would refuse it."""
        verification = ["-CAfile", self.root_file, "-verify_hostname", name, "-verify_return_error"]
        command = ["openssl", "s_client", "-connect", f"{name}:443", "-alpn", "h2,http/1.1", *verification]
        output = self.host.run(command, {"LD_PRELOAD": LIBRARY}, check=False)
        if "Verify return code: 0 (ok)" not in output or "BEGIN CERTIFICATE" not in output:
            return None
        return x509.load_pem_x509_certificate(output.encode())
