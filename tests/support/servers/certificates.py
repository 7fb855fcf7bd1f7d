"""Certificates for test servers."""

from __future__ import annotations

import ssl
import subprocess
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat


def self_signed(folder: Path) -> tuple[Path, Path]:
    """Create a self-signed certificate for 127.0.0.1. Returns the PEM files of the certificate and its key."""
    certificate, key = folder / "certificate.pem", folder / "key.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
         "-keyout", str(key), "-out", str(certificate), "-days", "2", "-subj", "/CN=127.0.0.1",
         "-addext", "subjectAltName=IP:127.0.0.1"],
        check=True, capture_output=True,
    )  # fmt: skip
    return certificate, key


def write_dated(file: Path, start: datetime, end: datetime) -> str:
    """Write a self-signed certificate and its key to one file. Returns the certificate as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=zkdash")
    unsigned = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), start, end)
    certificate = unsigned.sign(key, SHA256()).public_bytes(Encoding.PEM)
    file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + certificate)
    return certificate.decode()


def server_context(certificate: Path, key: Path) -> ssl.SSLContext:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate, key)
    return context


def secure_port(folder: Path, port: int) -> dict[str, dict[str, str]]:
    """Options of a ZooKeeperServer that also speaks TLS, on this port of 127.0.0.1.

    Its certificate is stored in `folder` as certificate.pem.
    """
    certificate, key = self_signed(folder)
    both = folder / "server.pem"
    both.write_text(key.read_text() + certificate.read_text())
    return {
        "config": {
            "secureClientPort": str(port),
            "secureClientPortAddress": "127.0.0.1",
            "ssl.keyStore.location": str(both),
            "ssl.trustStore.location": str(certificate),
            "ssl.clientAuth": "none",
        },
        "properties": {"zookeeper.serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"},
    }


def between_servers(folder: Path, expiry: datetime) -> dict[str, str]:
    """Return the settings of servers that speak TLS with each other, with a certificate that expires at this time.

    An authority signs it, because Java goes on accepting a certificate that is itself among the trusted ones.
    """
    keys = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("authority", "server")}

    def certificate(name: str, until: datetime) -> bytes:
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("authority", name))
        valid = expiry - timedelta(days=1), until
        unsigned = x509.CertificateBuilder(
            issuer, subject, keys[name].public_key(), x509.random_serial_number(), *valid
        )
        unsigned = unsigned.add_extension(x509.BasicConstraints(name == "authority", None), critical=True)
        return unsigned.sign(keys["authority"], SHA256()).public_bytes(Encoding.PEM)

    own, trusted = folder / "server.pem", folder / "authority.pem"
    key = keys["server"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    own.write_bytes(key + certificate("server", expiry))
    trusted.write_bytes(certificate("authority", expiry + timedelta(days=1)))
    stores = {"ssl.quorum.keyStore.location": f"{own}", "ssl.quorum.trustStore.location": f"{trusted}"}
    return {"sslQuorum": "true", "ssl.quorum.hostnameVerification": "false", **stores}
