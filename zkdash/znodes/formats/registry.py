"""The list of all formats and compressions by preference, and the selection of the best match."""

from __future__ import annotations

import re
from collections.abc import Sequence

from zkdash.common.words import format_size
from zkdash.znodes.formats import (
    LIMITS,
    Body,
    Confidence,
    Content,
    DetectedData,
    Dump,
    End,
    Format,
    Guess,
    Representation,
    Unpacked,
    UnpackedLayer,
)
from zkdash.znodes.formats.address import ADDRESS
from zkdash.znodes.formats.binary_json import CBOR, MESSAGE_PACK
from zkdash.znodes.formats.compression import PACKINGS, compute_output_limit
from zkdash.znodes.formats.java import JAVA
from zkdash.znodes.formats.json import JSON
from zkdash.znodes.formats.number import NUMBER
from zkdash.znodes.formats.properties import PROPERTIES
from zkdash.znodes.formats.protobuf import PROTOBUF
from zkdash.znodes.formats.text import TEXT, decode
from zkdash.znodes.formats.time import TIMESTAMP
from zkdash.znodes.formats.xml import XML
from zkdash.znodes.formats.yaml import YAML

END_NOTES = {
    End.LIMIT: "decompressed up to {size:,} bytes; there is more",
    End.CUT: "truncated; decompressed as far as possible",
    End.DAMAGED: "damaged; decompressed as far as possible",
    End.MORE: "followed by other data, which isn't shown",
}
_ANY_PACKING_START = re.compile(b"|".join(b"(?:" + packing.start_pattern + b")" for packing in PACKINGS), re.DOTALL)
STORED = "stored"
"""The view that shows compressed data as it's stored."""
HEX = Format(
    "hex",
    "Hex",
    "bytes",
    guess=lambda _content: Guess(Confidence.CERTAIN),
    show=lambda content: Dump(content.data),
    fallback=True,
)
FORMATS = (JSON, XML, JAVA, MESSAGE_PACK, CBOR, TIMESTAMP, NUMBER, ADDRESS, PROPERTIES, YAML, PROTOBUF, TEXT, HEX)
_FORMAT_BY_VIEW = {format.view: format for format in FORMATS}


def may_be_packed(data: bytes) -> bool:
    """Quickly check whether data may be compressed. False means that it definitely isn't."""
    return _ANY_PACKING_START.match(data) is not None


def unpack_layers(data: bytes) -> tuple[tuple[UnpackedLayer, ...], bytes, str]:
    """Return the layers of compression, the content, and notes about them."""
    layers: list[UnpackedLayer] = []
    notes: list[str] = []
    for _ in range(LIMITS.compression_layers):
        name, unpacked = _unpack_outer_layer(data)
        if unpacked is None:
            return tuple(layers), data, " ".join(notes)
        if not unpacked.data and unpacked.end is not End.WHOLE:
            notes.append(f"The data looks like {name}, but can't be decompressed.")
            return tuple(layers), data, " ".join(notes)
        data = unpacked.data
        layers.append(UnpackedLayer(name, len(data), unpacked.end))
        if unpacked.end is not End.WHOLE:
            notes.append(f"The {name} is {END_NOTES[unpacked.end].format(size=len(data))}.")

    _, further_layer = _unpack_outer_layer(data)
    if further_layer is not None:
        notes.append(
            f"The content is still compressed. zkdash decompresses at most {LIMITS.compression_layers} layers."
        )
    return tuple(layers), data, " ".join(notes)


def describe_exceeded_limit(stored_size: int, layers: Sequence[UnpackedLayer]) -> str:
    """Return the limit at which `unpack_layers` has stopped; "" if something else has stopped it."""
    packed_size = stored_size
    for layer in layers:
        if layer.end is End.LIMIT:
            max_bytes = compute_output_limit(packed_size)
            size_limit = f"{format_size(max_bytes)} when decompressed"
            return size_limit if layer.size >= max_bytes else f"{size_limit} or {LIMITS.members} streams"
        if layer.end is not End.WHOLE:
            return ""
        packed_size = layer.size
    return f"{LIMITS.compression_layers} levels" if len(layers) == LIMITS.compression_layers else ""


def _unpack_outer_layer(data: bytes) -> tuple[str, Unpacked | None]:
    if may_be_packed(data):
        for packing in PACKINGS:
            if (unpacked := packing.unpack(data)) is not None:
                return packing.name, unpacked
    return "", None


def detect(data: bytes, charset: str = "") -> DetectedData:
    """Detect the format of data, and its charset unless one is given. Never raises; time and memory are linear in the
    data's size and the limits.
    """
    layers, inner_data, note = unpack_layers(data)
    content = decode(inner_data, charset)

    representations = _list_representations(content)
    if layers:
        certain = Guess(Confidence.CERTAIN)
        representations.append(Representation(view=STORED, title="Stored", noun="bytes as stored", guess=certain))
    return DetectedData(stored=data, layers=layers, content=content, readings=tuple(representations), note=note)


def _list_representations(content: Content) -> list[Representation]:
    """Return the ways to show the content, best first."""
    candidates = []
    for format in FORMATS:
        if guess := format.guess(content):
            candidates.append((format, guess))
    candidates.sort(key=_rank_format)

    # If a likely format shows the text unchanged, the plain text view would only repeat it.
    has_verbatim_format = any(
        guess.verbatim and guess.confidence >= Confidence.LIKELY for format, guess in candidates if not format.fallback
    )
    return [
        Representation(view=format.view, title=format.title, noun=format.noun, guess=guess)
        for format, guess in candidates
        if not (has_verbatim_format and format.fallback and guess.verbatim)
    ]


def render_body(detected: DetectedData, view: str) -> Body:
    """Return the data in one of its views. Raises KeyError for an unknown view."""
    if view not in {representation.view for representation in detected.readings}:
        raise KeyError(view)
    if view == STORED:
        return HEX.show(Content(detected.stored))
    return _FORMAT_BY_VIEW[view].show(detected.content)


def _rank_format(candidate: tuple[Format, Guess]) -> tuple[bool, bool]:
    """Return the sort key of a format: likely ones come first, then text and bytes, then merely possible ones."""
    format, guess = candidate
    return guess.confidence < Confidence.LIKELY, format.fallback
