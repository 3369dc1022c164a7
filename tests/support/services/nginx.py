"""``redrive up`` behind a private nginx with TLS, gzip and a path prefix, started from the files in examples/deploy."""

import datetime
import ipaddress
import re
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from tests.support.cli_rig import command, environment
from tests.support.services.needs import required
from tests.support.services.process import ServiceFailed, accepts, free_port
from tests.support.waiting import until

EXAMPLES = Path(__file__).resolve().parents[3] / "examples" / "deploy"
MAIN = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log access.log;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    include site.conf;
}
"""


@dataclass(frozen=True)
class Deployment:
    """A running deployment.

    Attributes:
        url: The public URL, including the path prefix and without a trailing slash.
        upstream: The URL of ``redrive up`` itself.
        certificate: nginx's self-signed certificate. For Playwright, pass ``ignore_https_errors=True`` instead.
        log: The output of ``redrive up``.
    """

    url: str
    upstream: str
    certificate: Path
    log: Path

    @property
    def tls(self) -> ssl.SSLContext:
        """A client context that trusts the certificate."""
        return ssl.create_default_context(cafile=self.certificate)


@contextmanager
def behind_nginx(folder: Path, *options: str, **variables: str) -> Iterator[Deployment]:
    """Run nginx and ``redrive up`` until the block ends.

    Args:
        folder: Working directory of ``redrive up``. Its ledger must exist.
        options: Additional command-line options.
        variables: Additional environment variables.
    """
    upstream_port = free_port()
    with nginx_proxy(folder, upstream_port) as origin:
        deployment = Deployment(
            f"{origin}/redrive", f"http://127.0.0.1:{upstream_port}", folder / "nginx/site.crt", folder / "up.log"
        )
        service = (EXAMPLES / "redrive-console.service").read_text()
        service = service.replace(":8787", f":{upstream_port}").replace("https://ops.example.com", origin)
        (arguments,) = re.findall(r"^ExecStart=\S+ (.*)$", service, re.MULTILINE)
        with _serving(command(*arguments.split(), *options), upstream_port, deployment.log, **variables):
            yield deployment


@contextmanager
def nginx_proxy(folder: Path, upstream_port: int) -> Iterator[str]:
    """Run nginx, which forwards ``/redrive/`` to a loopback port, and yield its origin."""
    home = folder / "nginx"
    home.mkdir(exist_ok=True)
    port = free_port()
    while port == upstream_port:
        port = free_port()
    site = (EXAMPLES / "nginx.conf").read_text()
    site = site.replace("listen 443", f"listen 127.0.0.1:{port}").replace(":8787", f":{upstream_port}")
    _write_certificate(home / "site.crt", home / "site.key")
    (home / "nginx.conf").write_text(MAIN)
    (home / "site.conf").write_text(site.replace("/etc/ssl/ops.example.com", str(home / "site")))
    nginx = [str(required("nginx")), "-p", str(home), "-c", "nginx.conf", "-g", "error_log stderr;"]
    with _serving(nginx, port, home / "error.log"):
        yield f"https://127.0.0.1:{port}"


@contextmanager
def _serving(arguments: Sequence[str], port: int, log: Path, **variables: str) -> Iterator[None]:
    """Run a server in its log's directory, and wait until it listens."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            arguments,
            cwd=log.parent,
            env=environment(**variables),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    try:
        until(lambda: process.poll() is not None or accepts(port), description=f"{arguments} listens")
        if process.poll() is not None:
            raise ServiceFailed(f"{arguments} did not start:\n{log.read_text()}")
        yield
    finally:
        process.terminate()
        try:
            process.wait(60)
        finally:
            process.kill()
            process.wait()


def _write_certificate(certificate_file: Path, key_file: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=redrive tests")
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now - day, now + day)
    loopback = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    certificate = builder.add_extension(loopback, critical=False).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    certificate_file.write_bytes(certificate.public_bytes(pem))
    key_file.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
