"""Recognise binary files with certificates or keys, and give the commands that convert them to PEM."""

from __future__ import annotations

import itertools
import os
import re
import shlex
from pathlib import Path

_JAVA_STORE_BY_MAGIC = {b"\xfe\xed\xfe\xed": "JKS", b"\xce\xce\xce\xce": "JCEKS"}
# ASN.1: the start of a sequence with its length, and the start of the object identifiers 1.2.840.113549.1.*
_SEQUENCE = rb"\x30(?:[\x00-\x80]|\x81.|\x82..|\x83...)"
_PKCS = rb"\x06.\x2a\x86\x48\x86\xf7\x0d\x01"
_PKCS12 = rb"\x02\x01\x03" + _SEQUENCE + _PKCS
_RC2_OR_RC4 = _PKCS + rb"\x0c\x01[\x01\x02\x05\x06]"
"""Old versions of Java and OpenSSL encrypt stores like this. OpenSSL 3 only reads them with -legacy."""
_FORMATS = (
    (_PKCS12 + b".*" + _RC2_OR_RC4, "a PKCS #12 store", "pkcs12 -legacy -nodes"),
    (_PKCS12, "a PKCS #12 store", "pkcs12 -nodes"),
    (_PKCS + rb"\x07\x02", "a PKCS #7 bundle", "pkcs7 -inform DER -print_certs"),
    (_SEQUENCE + rb"(?:\xa0\x03)?\x02", "a DER certificate", "x509 -inform DER"),
    (rb"\x02\x01[\x00\x01]", "a DER key", "pkey -inform DER"),
    (_SEQUENCE + _PKCS + rb"[\x05\x0c]", "an encrypted DER key", "pkcs8 -inform DER"),
)
"""How the outermost sequence begins, what the file is then, and the arguments with which openssl reads it."""


def advise_on_converting(file: Path, content: bytes) -> str:
    """Return what a binary file is, and a line for the shell that converts it; "" if its format is unknown."""
    if store_type := _JAVA_STORE_BY_MAGIC.get(content[:4]):
        copy = _quote_name(_find_unused_path(file, ".p12"))
        # The copy needs a password, but is no more secret than the PEM file.
        commands = (
            f"keytool -importkeystore -srckeystore {_quote_name(file)} -srcstoretype {store_type} "
            f"-destkeystore {copy} -deststoretype PKCS12 -deststorepass changeit && "
            f"openssl pkcs12 -nodes -passin pass:changeit -in {copy}"
        )
        return _format_advice(file, f"a Java key store ({store_type})", commands, cleanup=f" && rm {copy}")

    for beginning, name, arguments in _FORMATS:
        if re.match(_SEQUENCE + beginning, content, re.DOTALL):
            return _format_advice(file, name, f"openssl {arguments} -in {_quote_name(file)}")
    return ""


def advise_on_decrypting(key: Path) -> str:
    return _format_advice(key, "an encrypted key", f"openssl pkey -in {_quote_name(key)}")


def _format_advice(file: Path, format_name: str, commands: str, cleanup: str = "") -> str:
    pem = _find_unused_path(file, ".pem")
    directory = shlex.quote(str(file.absolute().parent))
    return (
        f"this is {format_name}, but zkdash needs plain PEM (see /help/certificates#convert-java-key-stores). "
        f"Convert it to {pem.name}, and let zkdash's user read that: "
        f"(cd {directory} && umask 077 && {commands} -out {_quote_name(pem)}{cleanup})"
    )


def _find_unused_path(file: Path, suffix: str) -> Path:
    """Return a path next to a file, so that the commands overwrite nothing."""
    endings = itertools.chain([suffix], (f"-{number}{suffix}" for number in itertools.count(2)))
    paths = (file.with_name(file.stem + ending) for ending in endings)
    return next(path for path in paths if not os.path.lexists(path))


def _quote_name(file: Path) -> str:
    return shlex.quote(f"./{file.name}")  # a name alone could look like an option
