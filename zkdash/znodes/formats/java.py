"""Java object serialization, as text. Nothing is ever instantiated.

Source: Java Object Serialization Specification, version 6, chapter 6 (the stream protocol).
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from zkdash.common.invisible import find_unprintable
from zkdash.common.words import count
from zkdash.znodes.formats import LIMITS, Body, Confidence, Content, Format, Guess, Lines

MAGIC = b"\xac\xed\x00\x05"
NULL, REFERENCE, CLASS_DESC, OBJECT, STRING, ARRAY, CLASS, BLOCK = range(0x70, 0x78)
END_BLOCK, RESET, LONG_BLOCK, EXCEPTION, LONG_STRING, PROXY, ENUM = range(0x78, 0x7F)
FIRST_HANDLE = 0x7E0000
HAS_WRITE_METHOD = 1
SERIALIZABLE = 2
EXTERNALIZABLE = 4
BLOCK_DATA = 8
SERIAL_VERSION_BYTES = 8
STRING_LENGTH_BYTES = 2
MAX_BYTES_PER_CHAR = 6
SURROGATE_PAIR = re.compile(rb"\xed[\xa0-\xaf][\x80-\xbf]\xed[\xb0-\xbf][\x80-\xbf]")
MAX_LISTED_ELEMENTS = LIMITS.value_chars // 4
# Format characters of `struct`.
UNSIGNED_SHORT = "H"
INT = "i"
LONG = "q"


class Primitive(NamedTuple):
    """A primitive type: its name in Java, and its format character in `struct`."""

    name: str
    struct_format: str


PRIMITIVES = {
    "B": Primitive("byte", "b"),
    "C": Primitive("char", "H"),
    "D": Primitive("double", "d"),
    "F": Primitive("float", "f"),
    "I": Primitive("int", "i"),
    "J": Primitive("long", "q"),
    "S": Primitive("short", "h"),
    "Z": Primitive("boolean", "?"),
}


class JavaField(NamedTuple):
    type_code: str
    name: str


@dataclass(slots=True)
class ClassDesc:
    """A class description in a stream."""

    name: str
    flags: int = 0
    fields: list[JavaField] = field(default_factory=list)
    superclass: ClassDesc | None = None

    def __str__(self) -> str:
        return self.name


def guess_java(content: Content) -> Guess | None:
    """Recognise streams by their magic number and version."""
    return Guess(Confidence.CERTAIN) if content.data.startswith(MAGIC) else None


def format_java_objects(content: Content) -> Body:
    """Return an indented line for each object, field and value, up to the point where the stream is unreadable."""
    reader = JavaReader(content.data)
    try:
        while reader.position < len(content.data):
            reader.read_item(depth=0, label="")
    except Unreadable as reason:
        return Lines(
            "\n".join(reader.lines), f"Decoded up to byte {reader.position:,} of {len(content.data):,}: {reason}."
        )
    return Lines("\n".join(reader.lines))


def _read_strings(block: bytes) -> list[str]:
    """Return the strings in a block written by DataOutput.writeUTF; none if it contains anything else."""
    texts = []
    position = 0
    while position + STRING_LENGTH_BYTES < len(block):
        start = position + STRING_LENGTH_BYTES
        end = start + int.from_bytes(block[position:start], "big")
        text = _to_utf8(block[start:end]).decode(errors="replace")
        if end > len(block) or find_unprintable(text) or "\ufffd" in text:
            return []
        texts.append(text)
        position = end
    return texts if position == len(block) else []


def _to_utf8(modified: bytes) -> bytes:
    """Java's modified UTF-8 has two bytes for NUL, and encodes each half of a character such as an emoji by itself."""

    def join(pair: re.Match[bytes]) -> bytes:
        return pair[0].decode(errors="surrogatepass").encode("utf-16", "surrogatepass").decode("utf-16").encode()

    return SURROGATE_PAIR.sub(join, modified).replace(b"\xc0\x80", b"\0")


class JavaReader:
    """Reads a stream from its beginning. All methods raise Unreadable at the end of the data or at a limit."""

    def __init__(self, data: bytes) -> None:
        self.position = len(MAGIC)
        self.data = data
        self.lines: list[str] = []
        self._handles: list[ClassDesc | str] = []
        self._items_left = LIMITS.items
        self._chars_left = LIMITS.text_chars

    def read_item(self, depth: int, label: str) -> int:
        """Read one item, add lines that describe it, and return its type code. Raises Unreadable."""
        code = self._read_byte()
        self._spend_item(depth)
        if code == OBJECT:
            self._read_object(depth, label)
        elif code == ARRAY:
            self._read_array(depth, label)
        elif code == RESET:
            self._handles.clear()
        elif code != END_BLOCK:
            self._add_line(depth, label + self._read_flat_item(code, depth))
        return code

    def _read_flat_item(self, code: int, depth: int) -> str:
        """Read an item without nested ones, and return its description."""
        if code == NULL:
            return "null"
        if code == REFERENCE:
            return f"{self._read_reference()}, as above"
        if code in (STRING, LONG_STRING):
            return f'"{self._read_string(code)}"'
        if code == ENUM:
            return f"{self._read_class_of_new_object(depth)}.{self._read_string_item()}"
        if code == CLASS:
            return f"class {self._read_class_of_new_object(depth)}"
        if code in (CLASS_DESC, PROXY):
            self.position -= 1  # the description begins with this code
            return f"description of class {self._read_class_description(depth)}"
        if code in (BLOCK, LONG_BLOCK):
            return self._read_block(size=self._read_byte() if code == BLOCK else self._read_number(INT))
        if code == EXCEPTION:
            raise Unreadable("an exception was written here")
        raise Unreadable(f"0x{code:02x} isn't a type code")

    def _read_block(self, size: int) -> str:
        """Read data that an object has written itself, and return it as strings or else as bytes."""
        if texts := _read_strings(self.data[self.position : self.position + max(size, 0)]):
            self._read_bytes(size)
            return ", ".join(f'"{text[: LIMITS.value_chars]}"' for text in texts)
        return f"{count(size, 'byte')}: {self._read_as_hex(size)}"

    def _read_class_of_new_object(self, depth: int) -> ClassDesc:
        """Read the class of a new object, and remember the object by the name of its class."""
        description = self._read_class_description(depth)
        if description is None:
            raise Unreadable("an object has no class")
        self._handles.append(description.name)
        return description

    def _read_object(self, depth: int, label: str) -> None:
        description = self._read_class_of_new_object(depth)
        self._add_line(depth, f"{label}{description}")
        hierarchy: list[ClassDesc] = []
        java_class: ClassDesc | None = description
        while java_class is not None:
            self._spend_item(depth)  # a class may be its own superclass
            hierarchy.append(java_class)
            java_class = java_class.superclass

        for java_class in reversed(hierarchy):
            if java_class.flags & SERIALIZABLE:
                for code, name in java_class.fields:
                    self._read_value(depth + 1, code, f"{name}: ")
                if java_class.flags & HAS_WRITE_METHOD:
                    self._read_annotations(depth + 1)
            elif java_class.flags & EXTERNALIZABLE:
                if not java_class.flags & BLOCK_DATA:
                    raise Unreadable(f"only {java_class} can read what it wrote")
                self._read_annotations(depth + 1)

    def _read_value(self, depth: int, code: str, label: str) -> None:
        if code in PRIMITIVES:
            self._spend_item(depth)
            self._add_line(depth, f"{label}{PRIMITIVES[code].name} {self._read_primitive(code)}")
        else:
            self.read_item(depth, label)

    def _read_annotations(self, depth: int) -> None:
        while self.read_item(depth, label="") != END_BLOCK:
            pass

    def _read_array(self, depth: int, label: str) -> None:
        class_name = self._read_class_of_new_object(depth).name  # "[I" or "[Ljava.lang.String;"
        length = self._read_number(INT)
        element_code = class_name[1:2]

        if element_code == "B":
            self._add_line(depth, f"{label}byte[{length:,}] {self._read_as_hex(length)}")
        elif element_code in PRIMITIVES:
            values = self._read_primitives(element_code, length)
            self._add_line(depth, f"{label}{PRIMITIVES[element_code].name}[{length:,}] {values}")
        else:
            element_class = class_name[1:].removeprefix("L").rstrip(";")
            self._add_line(depth, f"{label}{element_class}[{length:,}]")
            for index in range(length):
                self.read_item(depth + 1, f"[{index}] ")

    def _read_primitives(self, code: str, length: int) -> str:
        """Read the values of an array, and return the first ones as text."""
        end = self.position + length * struct.calcsize(">" + PRIMITIVES[code].struct_format)
        if not self.position <= end <= len(self.data):
            raise Unreadable("an array is longer than the data")

        listed_count = min(length, MAX_LISTED_ELEMENTS)
        values = ", ".join(self._read_primitive(code) for _ in range(listed_count))
        self.position = end
        return f"{values}, …" if listed_count < length else values

    def _read_class_description(self, depth: int) -> ClassDesc | None:
        """Read the description of a class; None if there is none."""
        self._spend_item(depth)
        code = self._read_byte()
        if code == NULL:
            return None
        if code == REFERENCE:
            referenced = self._read_reference()
            if not isinstance(referenced, ClassDesc):
                raise Unreadable("a reference to a class leads to something else")
            return referenced
        if code == PROXY:
            description = ClassDesc("", SERIALIZABLE)
            self._handles.append(description)
            description.name = f"proxy for {', '.join(self._read_interface_names())}"[: LIMITS.value_chars]
        elif code == CLASS_DESC:
            description = ClassDesc(self._read_name())
            self._read_bytes(SERIAL_VERSION_BYTES)
            self._handles.append(description)
            description.flags = self._read_byte()
            description.fields = [self._read_field() for _ in range(self._read_number(UNSIGNED_SHORT))]
        else:
            raise Unreadable(f"0x{code:02x} was found instead of a class")
        self._read_annotations(depth + 1)
        description.superclass = self._read_class_description(depth + 1)
        return description

    def _read_interface_names(self) -> Iterator[str]:
        for _ in range(self._read_number(INT)):
            self._spend_item(depth=0)
            yield self._read_name()

    def _read_field(self) -> JavaField:
        self._spend_item(depth=0)
        code = chr(self._read_byte())
        name = self._read_name()
        if code in "[L":  # an array or an object, followed by the name of its class
            self._read_string_item()
        elif code not in PRIMITIVES:
            raise Unreadable(f"a field has the unknown type 0x{ord(code):02x}")
        return JavaField(code, name)

    def _read_string_item(self) -> str:
        code = self._read_byte()
        return str(self._read_reference()) if code == REFERENCE else self._read_string(code)

    def _read_string(self, code: int) -> str:
        if code not in (STRING, LONG_STRING):
            raise Unreadable(f"0x{code:02x} was found instead of a string")
        text = self._read_utf(self._read_number(UNSIGNED_SHORT if code == STRING else LONG))
        self._handles.append(f'"{text}"')
        return text

    def _read_reference(self) -> ClassDesc | str:
        index = self._read_number(INT) - FIRST_HANDLE
        if not 0 <= index < len(self._handles):
            raise Unreadable("a reference leads to an unknown object")
        return self._handles[index]

    def _add_line(self, depth: int, text: str) -> None:
        self.lines.append("  " * depth + text.replace("\n", "⏎"))
        self._chars_left -= len(self.lines[-1]) + 1
        if self._chars_left < 0:
            raise Unreadable(f"the result has more than {LIMITS.text_chars:,} characters")

    def _read_name(self) -> str:
        """Read the name of a class, an interface or a field."""
        return self._read_utf(size=self._read_number(UNSIGNED_SHORT))

    def _read_utf(self, size: int) -> str:
        """Return text in modified UTF-8, shortened if it's long; invalid bytes are escaped."""
        start = self._read_bytes(size)[: MAX_BYTES_PER_CHAR * (LIMITS.value_chars + 1)]
        text = _to_utf8(start).decode("utf-8", "backslashreplace")
        return text[: LIMITS.value_chars] + ("…" if len(text) > LIMITS.value_chars else "")

    def _read_primitive(self, code: str) -> str:
        """Read a primitive value and format it like Java does."""
        value = self._read_number(PRIMITIVES[code].struct_format)
        if code == "C":
            return repr(chr(value)) if chr(value).isprintable() else f"0x{value:04x}"
        return str(value).lower() if code == "Z" else str(value)

    def _read_number(self, struct_format: str) -> int:
        """Read a big-endian number. `struct_format` is its `struct` format character."""
        number: int = struct.unpack(">" + struct_format, self._read_bytes(struct.calcsize(">" + struct_format)))[0]
        return number

    def _read_as_hex(self, size: int) -> str:
        """Return the next `size` bytes in hexadecimal, shortened if there are many."""
        first_bytes = self._read_bytes(size)[:MAX_LISTED_ELEMENTS]
        return first_bytes.hex(" ") + (" …" if len(first_bytes) < size else "")

    def _read_byte(self) -> int:
        """Return the next byte."""
        return self._read_bytes(1)[0]

    def _read_bytes(self, size: int) -> bytes:
        """Return the next `size` bytes."""
        if size < 0 or size > len(self.data) - self.position:
            raise Unreadable("the data is incomplete")
        self.position += size
        return self.data[self.position - size : self.position]

    def _spend_item(self, depth: int) -> None:
        """Count an item. Raises Unreadable if there are too many items or levels."""
        self._items_left -= 1
        if self._items_left < 0:
            raise Unreadable(f"it has more than {LIMITS.items:,} items")
        if depth > LIMITS.depth:
            raise Unreadable(f"it has more than {LIMITS.depth} levels")


JAVA = Format("java", "Java object", "Java-serialised", guess_java, format_java_objects)


class Unreadable(Exception):
    """The rest of the stream can't be decoded. The message says why."""
