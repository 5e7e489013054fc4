"""Connects etcdctl to the gateway with certificates as openssl issues them, and renews and revokes them."""

import subprocess
from pathlib import Path

from harness import ENVIRONMENT, HOST, TIMEOUT, Process, expect, expect_equal, free_ports, wait_until
from scenarios import Healthy

RSA, EC = "-newkey rsa:2048", "-newkey ec -pkeyopt ec_paramgen_curve:"
ACCEPTED = ["plain", "self-signed", "p521-key", "from-p521", "sha512", "ed25519"]
# The words that must reach both the client and the gateway's log.
REFUSED = {"version-1": "X.509 version 1", "authority": "CA:TRUE"}


class Certificates:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "leaf.ext").write_text(f"subjectAltName=IP:{HOST}\nextendedKeyUsage=serverAuth,clientAuth\n")

    def openssl(self, words: str) -> None:
        subprocess.run(["openssl", *words.split()], cwd=self.folder, check=True, capture_output=True)

    def root(self, name: str, key: str, options: str = "") -> None:
        self.openssl(f"req -x509 {key} -nodes -keyout {name}.key -out {name}.crt -subj /CN={name} -days 1 {options}")

    def leaf(self, name: str, key: str, by: str, options: str = "-extfile leaf.ext") -> None:
        self.openssl(f"req -new {key} -nodes -keyout {name}.key -subj /CN={name} -out request")
        self.openssl(f"x509 -req -in request -CA {by}.crt -CAkey {by}.key -days 1 -out {name}.crt {options}")

    def revoke(self, name: str, by: str) -> None:
        (self.folder / "index").touch()
        (self.folder / "number").write_text("01\n")
        (self.folder / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\n")
        for action in (f"-revoke {name}.crt", "-gencrl -crldays 1 -out revoked.pem"):
            self.openssl(f"ca -config ca.cnf -cert {by}.crt -keyfile {by}.key {action}")
        self.openssl("crl -in revoked.pem -outform DER -out revoked.crl")


def check(scenario: Healthy) -> str:
    folder, port = scenario.space.folder, free_ports()
    files = Certificates(folder)
    roots = {"rsa": RSA, "p384": f"{EC}P-384", "p521": f"{EC}P-521", "self-signed": RSA}
    for name, key in roots.items():
        files.root(name, key)
    # With the line ends of Windows.
    (folder / "trusted.crt").write_text("".join((folder / f"{name}.crt").read_text() for name in roots).replace("\n", "\r\n"))
    for name, key, by in [("server", RSA, "rsa"), ("plain", RSA, "rsa"), ("p521-key", f"{EC}P-521", "rsa"), ("from-p521", RSA, "p521")]:
        files.leaf(name, key, by)
    files.leaf("ed25519", "-newkey ed25519", "rsa")
    files.leaf("sha512", RSA, "p384", "-extfile leaf.ext -sha512")
    files.leaf("version-1", RSA, "rsa", "")
    files.root("authority", RSA, "-CA rsa.crt -CAkey rsa.key")

    def start(name: str, *options: str) -> Process:
        tls = ["--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=trusted.crt", *options]
        gateway = scenario.space.spawn(name, "pbft", "gateway", "--home", scenario.cluster.client_home(1), f"--listen={HOST}:{port}", *tls)
        wait_until(f"{name} listens", gateway.output)
        return gateway

    def error_of(name: str, authority: str = "rsa") -> str:
        tls = [f"--cacert={authority}.crt", f"--cert={name}.crt", f"--key={name}.key"]
        command = ["etcdctl", f"--endpoints=https://{HOST}:{port}", "--command-timeout=3s", *tls, "put", "key", "value"]
        done = subprocess.run(command, cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        return done.stderr if done.returncode else ""

    gateway = start("secure")
    expect_equal("the refused certificates", {name: error for name in ACCEPTED if (error := error_of(name))}, {})
    for name, cause in REFUSED.items():
        error = error_of(name)
        expect(cause in error and "basicConstraints=CA:FALSE" in error and cause in gateway.log(), f"{name}: {error}{gateway.log()}")
    files.leaf("server", f"{EC}P-256", "p384")
    expect_equal("the error after a renewal", error_of("plain", "p384"), "")
    gateway.stop()

    files.revoke("plain", "rsa")
    gateway = start("revoking", "--client-crl-file=revoked.crl")
    expect(error_of("plain", "p384") and "Revoked" in gateway.log(), f"a revoked certificate: {gateway.log()}")
    expect_equal("the errors of other certificates", [error_of(name, "p384") for name in ("ed25519", "sha512")], ["", ""])
    return f"{len(ACCEPTED)} kinds accepted, {len(REFUSED)} refused with their cause, a renewal and a revocation"
