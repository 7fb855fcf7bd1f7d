"""The self-signed certificate of `zkdash setup`."""

from __future__ import annotations

import ipaddress
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from zkdash.common import StartError
from zkdash.common.files import write_file
from zkdash.config.certificates import SETUP_ISSUER, Validity, read_binary

LIFETIME = timedelta(days=825)
"""The longest that Apple's systems accept."""
_SUBJECT = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, SETUP_ISSUER)])
_LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")
"""Earlier links and bookmarks have these."""

_Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


def is_somebody_elses(certificate_file: Path) -> bool:
    certificate = _read_certificate(certificate_file)
    return certificate is not None and certificate.issuer != _SUBJECT


def check_pair(certificate_file: Path, key_file: Path) -> None:
    """Raise StartError if zkdash couldn't start with a certificate that somebody has put there."""
    if not is_somebody_elses(certificate_file):
        return
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate_file, key_file, password="")
    except OSError:
        raise StartError(
            f"{certificate_file} needs its unencrypted key in {key_file.name}. Put it there, or remove the certificate"
        ) from None


def ensure_certificate(certificate_file: Path, key_file: Path, host: str) -> None:
    """Write a certificate for a host, unless it has one that fits or that somebody put there. Raises OSError.

    The key stays, so that there is a matching pair at every moment.
    """
    if is_somebody_elses(certificate_file):
        return
    key = _read_key(key_file)
    if key is None:
        key = ec.generate_private_key(ec.SECP256R1())
        write_file(key_file, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode())

    certificate = _read_certificate(certificate_file)
    if certificate is None or not _fits(certificate, key, host):
        write_file(certificate_file, _create_certificate(key, host).public_bytes(Encoding.PEM).decode())


def _read_certificate(file: Path) -> x509.Certificate | None:
    try:
        return x509.load_pem_x509_certificate(read_binary(file))
    except ValueError, x509.InvalidVersion:
        return None


def _read_key(file: Path) -> _Key | None:
    try:
        key = load_pem_private_key(read_binary(file), password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return key if isinstance(key, _Key) else None


def _fits(certificate: x509.Certificate, key: _Key, host: str) -> bool:
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    validity = Validity(certificate.not_valid_before_utc, certificate.not_valid_after_utc)
    is_current = not validity.describe_problem(datetime.now(UTC))
    return is_current and _to_name(host) in names and certificate.public_key() == key.public_key()


def _create_certificate(key: _Key, host: str) -> x509.Certificate:
    start = datetime.now(UTC) - timedelta(days=1)  # other machines' clocks may be behind
    names = [_to_name(each) for each in dict.fromkeys((host, *_LOCAL_HOSTS))]
    return (
        x509.CertificateBuilder(_SUBJECT, _SUBJECT, key.public_key(), x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + LIFETIME)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.oid.ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        # All installations have the same subject. Without these, OpenSSL only tries the first one in a file of CAs.
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )


def _to_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
