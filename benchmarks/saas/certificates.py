"""A certificate chain like a public one: a root, an intermediate and a server certificate, all ECDSA P-256."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


class KeyPair(NamedTuple):
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


def _issue(name: str, extension: x509.ExtensionType, issuer: KeyPair | None = None) -> KeyPair:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(
        subject_name=subject,
        issuer_name=issuer.certificate.subject if issuer else subject,
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
    )
    builder = builder.not_valid_before(now - timedelta(hours=1)).not_valid_after(now + timedelta(days=1))
    certificate = builder.add_extension(extension, critical=True).sign(issuer.key if issuer else key, SHA256())
    return KeyPair(certificate=certificate, key=key)


def write_certificates(host: str, *, ca_file: Path, identity_file: Path) -> None:
    """Write the root that clients trust to ``ca_file``, and the server's chain and key to ``identity_file``."""
    authority = x509.BasicConstraints(ca=True, path_length=None)
    root = _issue("Benchmark root", authority)
    intermediate = _issue("Benchmark intermediate", authority, root)
    server = _issue(host, x509.SubjectAlternativeName([x509.DNSName(host)]), intermediate)
    ca_file.write_bytes(root.certificate.public_bytes(Encoding.PEM))
    chain = b"".join(pair.certificate.public_bytes(Encoding.PEM) for pair in (server, intermediate))
    identity_file.write_bytes(chain + server.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
