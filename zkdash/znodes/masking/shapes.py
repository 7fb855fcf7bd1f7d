"""Secrets that are recognised by their form, not by a field name: private keys, tokens, passwords in URLs."""

from __future__ import annotations

import base64
import binascii
import itertools
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import re2

from zkdash.common.files import read_toml
from zkdash.znodes.patterns import compile_re2

SECRETS: dict[str, Any] = read_toml(__file__, "secrets.toml")
"""The tables of what is recognised as a secret."""
PRIVATE_JWK = frozenset({"d", "p", "q", "dp", "dq", "qi", "oth", "k"})
"""The members of a JSON web key that are private (RFC 7518, 6.2.2, 6.3.2 and 6.4.1)."""
MAX_DECODED_KEY_CHARS = 64 * 1024
MIN_RANDOM_CHARS = 20
"""Shorter words may look random by chance."""
MAX_CLASSIFIED_CHARS = 100
PEM_HEADER_BYTES = 200
LONG_HEX = re.compile(r"[0-9a-f]{32,}|[0-9A-F]{32,}")
MIN_BASE64_PIECE_CHARS = 4
"""Shorter pieces occur in any base64 by chance."""
BASE64 = "[A-Za-z0-9+/_-]"
_KEY_IN_BASE64 = (
    f"M[A-H]{BASE64}CAQ|MI[GH]{BASE64}AgE|MII{BASE64}{{2}}[AQgw]IBA|MII{BASE64}{{2,14}}BgkqhkiG9w0BB"
    "|LS0tLS1CRUdJTi|/u3[+]7QAAAA|zs7OzgAAAA|ey[IJ]|ewo"
)
"""The beginning of DER, PEM, Java key stores and JSON in base64."""
_HEX_BYTE = "[0-9A-Fa-f]{2}"
_KEY_IN_HEX = (
    rf"(?i:30:?(?:[3-7][0-9a-f]|81:?{_HEX_BYTE}|82:?{_HEX_BYTE}:?{_HEX_BYTE}):?(?:02:?01:?0[013]|30:?{_HEX_BYTE}:?06)"
    r"|2d2d2d2d2d424547494e|feedfeed0000|7b22)"
)
"""The beginning of DER, PEM, Java key stores and JSON in hex digits."""
BASE64_BREAK = r"[ \t\r]*\\?\n[ \t]*"
_ESCAPED_BREAK = r"\\[nr]"
ARCHIVE_IN_BASE64 = "H4sI|KLUv/|UEsDB|QlpoO|/Td6WFo|N3q8ry"
"""The beginning of gzip, Zstandard, zip, bzip2, xz and 7z in base64."""
WRAPPED_BASE64 = f"{BASE64}{{60}}{BASE64_BREAK}(?:{BASE64}{{16}}|{BASE64}+=*(?m:$))"
"""Base64 in lines of about 64 characters. A line break may split an encoded word."""
# Each key is a SEQUENCE. The alternatives are, in this order: PKCS#8; PKCS#8 for Edwards curves; PKCS#1 and DSA; SEC 1;
# PKCS#12; encrypted PKCS#8. Certificates, certificate requests, revocation lists and public keys begin differently.
_DER = (
    rb"(?s)\x30(?:[\x02-\x7f]|\x81.|\x82..)(?:"
    rb"\x02\x01\x00\x30(?:.|\x81.|\x82..)\x06"
    rb"|\x02\x01\x01\x30\x05\x06\x03\x2b.."
    rb"|\x02\x01\x00\x02(?:[\x40-\x7f]|\x81.|\x82..)"
    rb"|\x02\x01\x01\x04[\x10-\x50]"
    rb"|\x02\x01\x03\x30"
    rb"|\x30(?:.|\x81.)\x06(?:\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05|\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c)"
    rb")|\xfe\xed\xfe\xed\x00\x00\x00[\x01\x02]|\xce\xce\xce\xce\x00\x00\x00[\x01\x02]|openssh-key-v1\x00"
)


def to_valid_utf8(text: str) -> str:
    """Return the text for RE2, which requires valid UTF-8. Positions stay the same."""
    return text if text.isascii() else text.encode(errors="replace").decode()


_BINARY_KEY = compile_re2(_DER)
_ARCHIVE = compile_re2(  # gzip, Zstandard, LZ4, Snappy, zip, bzip2, xz, 7z, RAR and LZMA
    rb"(?s)\x1f\x8b\x08[\x00-\x1f].{4}[\x00\x02\x04][\x00-\x0d\xff]|\x28\xb5\x2f\xfd|\x04\x22\x4d\x18|\xff\x06\x00\x00sNaPpY"
    rb"|\x82SNAPPY\x00|PK\x03\x04|BZh[1-9]1AY&SY|\xfd7zXZ\x00|7z\xbc\xaf\x27\x1c|Rar!\x1a\x07|\x5d\x00\x00.{2}\xff{8}"
)
_PEM_KEY = re.compile(rb"PRIVATE KEY")
_JWK = re.compile(rb'"kty"')


def contains_private_key(data: bytes) -> bool:
    """Return whether binary data contains a private key: in DER (PKCS#1, PKCS#8, PKCS#12, SEC 1), or in a key store."""
    return _BINARY_KEY.search(data) is not None


def contains_archive(data: bytes) -> bool:
    """Return whether binary data contains compressed data, in which field names can't be found."""
    return _ARCHIVE.search(data) is not None


def decode_base64(text: str) -> bytes:
    """Decode base64 that may contain line breaks."""
    letters = "".join(re.findall(r"[A-Za-z0-9+/_-]+", text.replace("\\n", "").replace("\\r", "")))
    if len(letters) % 4 == 1:  # a single letter can't encode a byte
        letters = letters[:-1]
    letters = letters.replace("-", "+").replace("_", "/")
    return binascii.a2b_base64(letters + "=" * (-len(letters) % 4))


def _is_private_key(data: bytes) -> bool:
    """Return whether this is a private key: DER, PEM, a key store or a JSON web key."""
    return bool(_BINARY_KEY.match(data) or _PEM_KEY.search(data, 0, PEM_HEADER_BYTES) or _JWK.search(data))


def _is_private_key_in_hex(text: str) -> bool:
    """Return whether hex digits, with or without separators, encode a private key."""
    digits = re.sub(r"[:\s]", "", text[:MAX_DECODED_KEY_CHARS])
    return _is_private_key(bytes.fromhex(digits[: len(digits) // 2 * 2]))


def is_random(word: str) -> bool:
    """Return whether a word looks randomly generated: digits, lower and upper case alternate often.

    If all letters have the same case, as in hex digits, fewer changes are enough.
    """
    if len(word) < MIN_RANDOM_CHARS:
        return False
    character_classes = [_classify_character(character) for character in word[:MAX_CLASSIFIED_CHARS]]
    if "digit" not in character_classes:
        return False
    if LONG_HEX.fullmatch(word):
        return True

    class_changes = sum(left != right for left, right in itertools.pairwise(character_classes))
    has_one_case = set(character_classes) in ({"digit", "lower"}, {"digit", "upper"})
    max_chars_per_change = 7 if has_one_case else 3
    return len(character_classes) <= max_chars_per_change * class_changes


def _classify_character(character: str) -> str:
    if character.isdigit():
        return "digit"
    if character.isupper():
        return "upper"
    return "lower" if character.islower() else "other"


def spell_in_base64(word: str) -> Iterator[str]:
    """Yield the possible base64 encodings of a word: for three alignments, in lower, upper and title case."""
    for spelling in {word.lower(), word.upper(), word.capitalize()}:
        for offset in range(3):
            encoded = base64.b64encode(b"\0" * offset + spelling.encode()).decode()
            # Each character holds 6 bits. Those at the ends are left out if they also depend on the neighbours.
            start = (8 * offset + 5) // 6
            end = 8 * (offset + len(spelling)) // 6
            yield encoded[start:end]


def build_base64_expression(keywords: Iterable[str]) -> str:
    """Return an expression (RE2) for base64 that may contain one of the keywords."""
    encodings: set[str] = set()
    for keyword in keywords:
        if keyword.isascii():
            encodings.update(spell_in_base64(keyword))

    alternatives = [re2.escape(encoded) for encoded in sorted(encodings) if len(encoded) >= MIN_BASE64_PIECE_CHARS]
    return "|".join([ARCHIVE_IN_BASE64, WRAPPED_BASE64, *alternatives])


@dataclass(frozen=True, slots=True)
class SecretShape:
    """A known form of secrets. secrets.toml explains the fields. `is_secret` makes the final decision."""

    name: str
    marks: tuple[str, ...]
    expression: str
    hint: str = ""
    is_secret: Callable[[str], bool] | None = None


CHECKS: dict[str, Callable[[str], bool]] = {
    "random": is_random,
    "random user": lambda text: is_random(text[3:-1]),
    "authorization": lambda text: text[1:].startswith("earer") or b":" in decode_base64(text[6:]),
    "no user and group": lambda text: re.search(r"=\d+:\d+$", text) is None,
}


def _parse_shape(name: str, marks: list[str], expression: str, hint: str = "", check: str = "") -> SecretShape:
    """Create a shape from its table in secrets.toml."""
    expression = expression.replace("MARKS", "|".join(map(re2.escape, marks)))
    return SecretShape(name=name, marks=tuple(marks), expression=expression, hint=hint, is_secret=CHECKS.get(check))


SHAPES = (
    SecretShape(
        "private key",
        ("CAQ", "AgE", "IBA", "BgkqhkiG9w0BB", "LS0tLS1CRUdJTi", "/u3+7QAAAA", "zs7OzgAAAA", "eyJ", "eyI", "ewo"),
        rf"(?:{_KEY_IN_BASE64}){BASE64}{{16,}}(?:(?:{_ESCAPED_BREAK}|{BASE64_BREAK}){BASE64}{{16,}})*"
        rf"(?:{_ESCAPED_BREAK}{BASE64}+|{BASE64_BREAK}{BASE64}+=*(?m:$))?=*",
        hint=_KEY_IN_BASE64,
        is_secret=lambda text: _is_private_key(decode_base64(text[:MAX_DECODED_KEY_CHARS])),
    ),
    SecretShape(
        "private key",
        ("30", "2d2d", "2D2D", "feed", "FEED", "7b22", "7B22"),
        rf"(?:{_KEY_IN_HEX})(?:[:\s]?{_HEX_BYTE}){{40,}}",
        hint=_KEY_IN_HEX,
        is_secret=_is_private_key_in_hex,
    ),
    *(_parse_shape(**table) for table in SECRETS["shapes"]),
)
RANDOM_VALUE = (
    r"""(?i)(?:^|[^\w.-]|\\[nrt])(key|cookie|session(?:_?id)?|\w*sessid"""
    r"""|[\w.-]*(?:token|api[_-]?key|access[_-]?key)[\w-]*)"""
    r"""\\*["']?\s*(?:=>?|:|>)\s*\\*["']?([\w+/-]{20,}={0,2})"""
)
"""The name and value of a field that is secret if its value looks random."""
PUBLIC_PART = re.compile(r"(?i).*(?:token|key).*(?:id|hash|sum|digest|fingerprint|version)s?")
"""Names for public information about a key or token, such as "token_id"."""
SHAPES_HINT = "|".join(shape.hint or "|".join(map(re2.escape, shape.marks)) for shape in SHAPES)
