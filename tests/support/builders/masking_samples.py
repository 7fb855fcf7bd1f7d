"""Samples of real configuration files, statements and commands, with secrets that are generated here.

They are stored in tests/data/masking. Each one starts with a line "=== NAME" or "=== NAME [PATH]", followed by the
znode's data. Placeholders such as «password» are replaced with generated secrets.
"""

from __future__ import annotations

import base64
import random
import re
import string
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

FOLDER = Path(__file__).parents[2] / "data" / "masking"
HEADING = re.compile(r"^=== (.+?)(?: \[(/.*)\])?\n", re.MULTILINE)
SECRET = re.compile(r"«(\w+)»")


@dataclass(frozen=True, slots=True)
class Sample:
    """The data of a znode."""

    name: str
    path: str
    text: str

    def filled(self, seed: int) -> tuple[str, list[str]]:
        """Return the text with generated secrets, and a list of these secrets."""
        generator = random.Random(f"{self.name} {seed}")
        secrets: list[str] = []

        def secret(match: re.Match[str]) -> str:
            secrets.append(KINDS[match[1]](generator))
            return secrets[-1]

        return SECRET.sub(secret, self.text), secrets


def samples(file: str) -> list[Sample]:
    """Read the samples of a file in tests/data/masking."""
    _, *parts = HEADING.split((FOLDER / file).read_text())
    found = zip(parts[::3], parts[1::3], parts[2::3], strict=True)
    return [Sample(name, path or "/app/config", text.strip("\n")) for name, path, text in found]


def _of(characters: str, count: int) -> Callable[[random.Random], str]:
    return lambda generator: "".join(generator.choices(characters, k=count))


def _password(generator: random.Random) -> str:
    """Return a typical password: a word, a word with a number, or a random string."""
    word = "".join(generator.choices(string.ascii_lowercase, k=9))
    made = "".join(generator.choices(string.ascii_letters + string.digits + "!+-_~*", k=14))
    return generator.choice([word, f"{word.capitalize()}{generator.randrange(100)}", f"x{made}x"])


def _basic(generator: random.Random) -> str:
    return base64.b64encode(f"admin:{_password(generator)}".encode()).decode()


@cache
def _key_as_hex(separator: str) -> str:
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption()).hex(*separator)


KINDS: dict[str, Callable[[random.Random], str]] = {
    "password": _password,
    "hex": _of("0123456789abcdef", 40),
    "even_hex": lambda generator: "".join(generator.choices("0123456789", k=20) + generator.choices("abcdef", k=20)),
    "digits": _of("123456789", 10),
    "base36": _of(string.ascii_lowercase + string.digits, 25),
    "capitals": _of(string.ascii_uppercase, 16),
    "base62": _of(string.ascii_letters + string.digits, 36),
    "base64": lambda generator: base64.b64encode(generator.randbytes(32)).decode(),
    "basic": _basic,
    "github": lambda generator: "ghp_" + _of(string.ascii_letters + string.digits, 36)(generator),
    "uuid": lambda generator: str(uuid.UUID(bytes=generator.randbytes(16), version=4)),
    "key": lambda _: _key_as_hex(""),
    "key_with_colons": lambda _: _key_as_hex(":"),
}
