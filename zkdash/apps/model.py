"""Building blocks for the modules in `systems/`: the znodes read from an application, and the model built from them.

Nothing here raises an exception because of bad data. Unexpected data is noted with a reason.
"""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, TypeVar, cast

import orjson
from kazoo.protocol.states import ZnodeStat

from zkdash.common.events import Severity
from zkdash.znodes.formats.protobuf import NotAMessage, message
from zkdash.znodes.formats.registry import may_be_packed, unpack_layers
from zkdash.znodes.masking import list_applied_rules
from zkdash.zookeeper import paths

T = TypeVar("T")
MAX_NOTES = 20
"""How many notes about data that zkdash can't parse are shown."""
MAX_DECOMPRESSED_BYTES = 256 << 20
"""How much is decompressed in one reading. Each znode also has the limits of the znode viewer."""
MAX_DIGITS = 18
SEQUENCE_DIGITS = 10
MAX_LISTED_NAMES = 5
"""How many members or parts one sentence names."""
MAX_FIELD_NAME_CHARS = 60
_TYPE_NAMES = {
    dict: "an object",
    list: "a list",
    str: "a string",
    int: "a number",
    float: "a number",
    bool: "a boolean",
}


class Rule(enum.StrEnum):
    """The monitoring rules for applications."""

    UNAVAILABLE = "app-unavailable"
    """Part of the application is unavailable: a partition without a leader, a database without a primary."""
    MEMBER_MISSING = "app-member-missing"
    """A broker, replica or node is missing."""
    BEHIND = "app-behind"
    """The application has too little redundancy, or a growing backlog."""
    ATTENTION = "app-attention"
    """The application itself reports that it needs attention."""
    DEADLOCK = "app-deadlock"
    """Clients are waiting for each other's locks."""
    LOCK_HELD = "app-lock-held"
    """A client has held a lock for longer than configured."""


@dataclass(frozen=True, slots=True)
class Problem:
    """A problem of an application, described in a sentence.

    `rule` is the monitoring rule that it belongs to. `subject` identifies the affected part and stays the same while
    the problem lasts. `path` is the znode that shows it. `since` is when it began (UTC ms), if a znode's stat tells.
    A `brief` problem usually passes within seconds, so that it's no event of its own. `count` is how many parts it
    affects, and `parts` are their names, if they have any: a problem that an operator has forgotten is reported again
    when it affects more or other ones. `affected_paths` are the znodes that it's about, if `path` is only one of them.
    """

    rule: Rule
    text: str
    subject: str = ""
    severity: Severity = Severity.WARNING
    path: str = ""
    since: int = 0
    brief: bool = False
    count: int = 1
    parts: tuple[str, ...] = ()
    affected_paths: tuple[str, ...] = ()

    @property
    def paths(self) -> tuple[str, ...]:
        return self.affected_paths or (self.path,)

    @property
    def id(self) -> str:
        """Identifies the problem in its application for as long as it lasts."""
        identity = f"{self.rule} {self.subject or self.path}"
        return hashlib.sha256(identity.encode(errors="replace")).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class TimedProblem:
    """A condition that becomes a problem if it lasts longer than the limit of its `rule`.

    `text` describes it, to be followed by a duration: "worker-1 has held /locks/export for". It began between
    `earliest` and `since` (UTC ms). `path` is the znode that shows it.
    """

    rule: Rule
    text: str
    since: int
    earliest: int
    path: str = ""


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of an application, and who has each role: {"controller": "broker 2"}, or "" for nobody."""

    members: frozenset[str]
    roles: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class MemberGroup:
    """Live members that can replace each other: the instances of a `service`, or all region servers.

    `noun` is what one of them is called, and `members` are their names, "" for one that has none. `path` is the znode
    below which they register. zkdash reports when there are fewer than usual, unless `is_counted` is False: for
    members that come and go, or if the application itself records which ones it needs.
    """

    noun: str
    members: tuple[str, ...]
    service: str = ""
    path: str = ""
    is_counted: bool = True

    @property
    def name(self) -> str:
        """Identifies the group in its application."""
        return self.service or self.noun


@dataclass(frozen=True, slots=True)
class NamedPart:
    """Something in an application that people look up by its name, such as a topic. `path` is its znode."""

    kind: str
    name: str
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """The state of an application. Each type adds its own fields.

    `summary` is one line: "2 of 3 brokers, 1 partition offline". If the line should end with a duration, `since` is
    its start (UTC ms), and the page appends the duration. `owner_roles` says by path what the owners of ephemeral
    znodes are at present, if the path alone doesn't tell.

    `problems` are only what one reading shows. Elsewhere, use `ApplicationStatus.problems` and `phase`, which follow
    the life cycle.
    """

    summary: str
    problems: tuple[Problem, ...] = ()
    since: int | None = None
    owner_roles: Mapping[str, str] = field(default_factory=dict)

    def within(self, sees: Callable[[str], bool]) -> Model | None:
        """Return a copy with only the parts that the user may see; None if no parts are left.

        Most types have no parts that can be shown separately.
        """
        return None

    def membership(self) -> Membership | None:
        """Return the members and roles, whose changes appear in the timeline; None if they are unknown."""
        return None

    def member_groups(self) -> Sequence[MemberGroup] | None:
        """Return the live members. With None, zkdash can't tell whether the application runs, and assumes it does."""
        membership = self.membership()
        return None if membership is None else [MemberGroup("member", tuple(sorted(membership.members)))]

    def has_left_zookeeper(self) -> bool:
        """Return whether the application has moved its state elsewhere, so that no member is expected here."""
        return False

    def named_parts(self, root: str) -> Iterable[NamedPart]:
        """Return what "Go to" finds by name. `root` is the application's path, "" for the root of the tree."""
        return ()

    def related_part(self, root: str, path: str) -> NamedPart | None:
        """Return the znode that people look for next at this one. `root` is as for `named_parts`."""
        return None

    def cautions(self) -> Iterable[str]:
        """Return what people should know before they restart a member."""
        return ()

    def lasting(self) -> Iterable[TimedProblem]:
        """Return the conditions that become problems if they last too long."""
        return ()


@dataclass(frozen=True, slots=True)
class Unclear:
    """Data that zkdash can't read or understand, with the reason."""

    path: str
    reason: str


@dataclass(frozen=True, slots=True)
class Znode:
    """A znode as it was read: its masked `value` (None: none) and its stat. If it couldn't be read, `error` says why
    and `stat` is None.
    """

    value: bytes | None = None
    stat: ZnodeStat | None = None
    error: str = ""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """An application's data at the time `at` (UTC ms): its znodes and the names of their children, by path.

    `listing_errors` says why a znode's children can't be listed. `complete` is False if the application has
    more znodes than zkdash reads. `pzxid_counts_deletions` is only known of Apache ZooKeeper: on ClickHouse Keeper,
    only the creation of a child changes its parent's pzxid. `has_own_znodes` is False if nothing was found below the
    application's root.

    An application with too many znodes is read in `part_count` parts, of which `turn` selects one. The `skipped`
    subtrees belong to the others.
    """

    at: int
    znodes: Mapping[str, Znode]
    child_names: Mapping[str, tuple[str, ...]]
    listing_errors: Mapping[str, str] = field(default_factory=dict)
    complete: bool = True
    pzxid_counts_deletions: bool = False
    has_own_znodes: bool = True
    part_count: int = 1
    turn: int = 0
    skipped: frozenset[str] = frozenset()


class Fields:
    """A JSON object of an application. A field of an unexpected type counts as missing, and `note` gets the reason."""

    def __init__(self, values: Mapping[str, Any], note: Callable[[str], None]) -> None:
        self._values = values
        self._note_unexpected_data = note

    def __contains__(self, name: str) -> bool:
        return name in self._values

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def text(self, name: str) -> str:
        """Return a string; "" if the field is missing. Numbers are converted to strings."""
        value = self._values.get(name)
        if isinstance(value, int | float) and not isinstance(value, bool):
            return str(value)
        return str(self._get_typed(name, str, ""))

    def number(self, name: str) -> int | None:
        """Return an integer, which may be written as text; None if the field is missing."""
        value = self._values.get(name)
        if isinstance(value, str) and (number := parse_integer(value)) is not None:
            return number
        if isinstance(value, float) and value.is_integer():
            return int(value)

        integer = self._get_typed(name, int, None)
        return None if integer is None else int(integer)

    def flag(self, name: str) -> bool:
        """Return a boolean, which may be written as text; False if the field is missing."""
        value = self._values.get(name)
        if isinstance(value, str):
            return value == "true"
        return self._get_typed(name, bool, False) is True

    def is_truthy(self, name: str) -> bool:
        """Return whether a field of any type is true for an application in Python; False if it's missing."""
        return bool(self._values.get(name))

    def numbers(self, name: str) -> tuple[int, ...]:
        """Return the integers in a list, skipping everything else."""
        return tuple(item for item in self._get_typed(name, list, []) if type(item) is int)

    def texts(self, name: str) -> tuple[str, ...]:
        """Return the strings in a list, skipping everything else."""
        return tuple(item for item in self._get_typed(name, list, []) if isinstance(item, str))

    def lists(self, name: str) -> tuple[tuple[Any, ...], ...]:
        """Return the nested lists in a list, skipping everything else."""
        return tuple(tuple(item) for item in self._get_typed(name, list, []) if isinstance(item, list))

    def fields(self, name: str) -> Fields:
        """Return a nested object; an empty one if the field is missing."""
        return Fields(self._get_typed(name, dict, {}), self._note_unexpected_data)

    def objects(self, name: str) -> tuple[Fields, ...]:
        """Return the JSON objects in a list, skipping everything else."""
        return tuple(
            Fields(item, self._note_unexpected_data)
            for item in self._get_typed(name, list, [])
            if isinstance(item, dict)
        )

    def _get_typed(self, name: str, expected_type: type, default: Any) -> Any:
        value = self._values.get(name)
        if value is None:
            return default
        is_bool_instead_of_int = expected_type is int and isinstance(value, bool)  # in Python, a bool is an int
        if not isinstance(value, expected_type) or is_bool_instead_of_int:
            self._note_unexpected_data(f"{name[:MAX_FIELD_NAME_CHARS]} isn't {_TYPE_NAMES[expected_type]}")
            return default
        return value


class ProtobufMessage:
    """The fields of a Protocol Buffers message by their numbers. Missing ones are empty."""

    def __init__(self, values: Mapping[int, int | bytes]) -> None:
        self._values = values

    @classmethod
    def decode(cls, data: bytes) -> ProtobufMessage | None:
        """Decode a message; None if the data isn't one."""
        try:
            return cls(message(data))
        except NotAMessage:
            return None

    def text(self, field_number: int) -> str:
        """Return a string; "" if the field is missing."""
        value = self._values.get(field_number, b"")
        return value.decode(errors="replace") if isinstance(value, bytes) else str(value)

    def number(self, field_number: int) -> int | None:
        """Return an integer; None if the field is missing."""
        value = self._values.get(field_number)
        return value if isinstance(value, int) else None

    def message(self, field_number: int) -> ProtobufMessage:
        """Return a nested message; an empty one if the field is missing."""
        value = self._values.get(field_number, b"")
        nested_message = ProtobufMessage.decode(value) if isinstance(value, bytes) else None
        return nested_message or ProtobufMessage({})


@dataclass(frozen=True, slots=True)
class ParsedPart:
    """A result of `Znodes.parse_if_changed`, with what parsing has noted and decompressed."""

    result: object
    notes: Mapping[str, str]
    decompressed_bytes: int


class Decompression:
    """What a reading may still decompress, and the parts that it and the one before have made of compressed data."""

    def __init__(self, earlier_parts: Mapping[Hashable, ParsedPart] | None = None) -> None:
        self.bytes_left = MAX_DECOMPRESSED_BYTES
        self.earlier_parts = earlier_parts or {}
        self.parts: dict[Hashable, ParsedPart] = {}


class Znodes:
    """The znodes of a subtree. Paths are relative to its root, which is ""."""

    def __init__(
        self, root: str, snapshot: Snapshot, notes: dict[str, str], budget: Decompression | None = None
    ) -> None:
        self._budget = budget or Decompression()
        self.root = root
        self.pzxid_counts_deletions = snapshot.pzxid_counts_deletions
        self._snapshot = snapshot
        self._reasons_by_unclear_path = notes

    def path(self, path: str = "") -> str:
        """Convert a relative path to the full path in the cluster, unless it begins with a slash."""
        if not path:
            return self.root
        if path.startswith("/"):
            return path
        return paths.join(self.root, path)

    def names(self, path: str = "") -> tuple[str, ...]:
        """Return the sorted names of the children; empty if the znode doesn't exist."""
        if error := self._snapshot.listing_errors.get(self.path(path)):
            self.note(path, error)
        return self._snapshot.child_names.get(self.path(path), ())

    def get(self, path: str = "") -> Znode | None:
        """Return a znode; None if it doesn't exist. If it can't be read, add a note with the reason."""
        znode = self._snapshot.znodes.get(self.path(path))
        if znode is not None and znode.error:
            self.note(path, znode.error)
        return znode

    def has(self, path: str) -> bool:
        """Return whether a znode exists, even if it can't be read."""
        return self.path(path) in self._snapshot.znodes

    def stat(self, path: str = "") -> ZnodeStat | None:
        """Return a znode's stat; None if it doesn't exist or can't be read."""
        znode = self.get(path)
        return None if znode is None else znode.stat

    def data(self, path: str = "") -> bytes:
        """Return a znode's data as it's stored; empty if there is none. The methods below also decompress it."""
        znode = self.get(path)
        return b"" if znode is None else znode.value or b""

    def _decompress(self, path: str) -> bytes:
        data = self.data(path)
        if not may_be_packed(data):
            return data
        if self._budget.bytes_left <= 0:
            self.note(path, "not decompressed: the application has too much compressed data")
            return b""

        layers, content, problem = unpack_layers(data)
        self._budget.bytes_left -= sum(layer.size for layer in layers)
        if layers and problem:
            self.note(path, problem)
            return b""
        return content

    def text(self, path: str = "") -> str:
        """Return a znode's data as text."""
        return self._decompress(path).decode(errors="replace")

    def number(self, path: str) -> int | None:
        """Parse a znode's data as an integer; None if it isn't one."""
        text = self.text(path).strip()
        number = parse_integer(text)
        if number is None and text:
            self.note(path, "not a number")
        return number

    def json(self, path: str = "") -> Fields:
        """Return the JSON object in a znode; an empty one if there is none."""
        json_object = self._parse_json_as(path, dict)
        return Fields(json_object, note=partial(self.note, path))

    def array(self, path: str, kind: type = list) -> Any:
        """Return the JSON array in a znode, or another `kind` of value; an empty one if there is none."""
        return self._parse_json_as(path, expected_type=kind)

    def _parse_json_as(self, path: str, expected_type: type) -> Any:
        """Return an empty value of the type if the znode has none."""
        data = self._decompress(path)
        if not data:
            return expected_type()
        try:
            value = orjson.loads(bytes(data))  # orjson doesn't accept a MaskedValue
        except ValueError:
            self.note(path, "masked as a whole" if list_applied_rules(data) else "invalid JSON")
            return expected_type()

        if not isinstance(value, expected_type):
            self.note(path, f"not {_TYPE_NAMES[expected_type]}")
            return expected_type()
        return value

    def message(self, path: str) -> ProtobufMessage:
        """Return the Protocol Buffers message in a znode; an empty one if there is none."""
        message = ProtobufMessage.decode(self._decompress(path))
        if message is None:
            self.note(path, "not a Protocol Buffers message")
        return message or ProtobufMessage({})

    def parse_if_changed(self, sources: Sequence[str], parse: Callable[..., T], *arguments: Hashable) -> T:
        """Return `parse(self, *arguments)`, or its result in the last reading if compressed `sources` are unchanged.

        It may only depend on its arguments, and on the data and the children's names of these znodes.
        """
        full_paths = [self.path(path) for path in sources]
        znodes = filter(None, map(self._snapshot.znodes.get, full_paths))
        if not any(may_be_packed(znode.value or b"") for znode in znodes):
            return parse(self, *arguments)

        budget, notes = self._budget, self._reasons_by_unclear_path
        key = parse, arguments, self._hash_znodes(full_paths)
        part = budget.earlier_parts.get(key)
        if part is not None and part.decompressed_bytes < budget.bytes_left:
            budget.bytes_left -= part.decompressed_bytes  # the budget also limits the size of the model
            notes.update(part.notes)
        else:
            bytes_before = budget.bytes_left
            result = parse(self, *arguments)
            own_notes = {path: notes[path] for path in full_paths if path in notes}
            part = ParsedPart(result, own_notes, bytes_before - budget.bytes_left)

        if budget.bytes_left > 0:  # otherwise some of its data may have been skipped
            budget.parts[key] = part
        return cast(T, part.result)

    def _hash_znodes(self, full_paths: Iterable[str]) -> bytes:
        """Hash the content. Versions and zxids stay the same when ACLs or masking rules change."""
        snapshot = self._snapshot
        digest = hashlib.sha256()
        for path in full_paths:
            znode = snapshot.znodes.get(path, Znode())
            value = znode.value or b""
            errors = znode.error, snapshot.listing_errors.get(path), self.is_unclear(path)
            digest.update(ascii((path, self.has(path), errors, snapshot.child_names.get(path), len(value))).encode())
            digest.update(value)
        return digest.digest()

    def note(self, path: str, reason: str) -> None:
        """Note why a znode can't be parsed. Only the first reason for each znode is kept."""
        self._reasons_by_unclear_path.setdefault(self.path(path), reason)

    def require(self, path: str) -> None:
        """Note that a znode's state isn't checked if it doesn't exist, unless this reading has skipped it."""
        full_path = self.path(path)
        was_skipped = not self._snapshot.skipped.isdisjoint((full_path, *paths.ancestors(full_path)))
        if not self.has(path) and not was_skipped:
            self.note(path, "not found")

    def is_unclear(self, path: str) -> bool:
        """Return whether a znode that was asked for couldn't be read or parsed, so that its emptiness says nothing."""
        full_path = self.path(path)
        unlisted = self._snapshot.listing_errors
        return full_path in self._reasons_by_unclear_path or any(
            parent in unlisted for parent in paths.ancestors(full_path)
        )


@dataclass(frozen=True, slots=True)
class Reading:
    """The input from which an application's module builds a model.

    `places` are sorted by path. `before` is the previous model, None the first time, and `before_at` (UTC ms) is when
    it was last current. `notes` contains the reasons why znodes can't be parsed, by path.
    """

    places: tuple[Znodes, ...]
    at: int
    before: Model | None = None
    before_at: int = 0
    notes: Mapping[str, str] = field(default_factory=dict)

    @property
    def root(self) -> Znodes:
        """The znodes of an application with a single root, that is, one whose type isn't `together`."""
        return self.places[0]  # most applications have only one subtree

    @property
    def unclear(self) -> tuple[Unclear, ...]:
        return tuple(Unclear(path, reason) for path, reason in islice(self.notes.items(), MAX_NOTES))


def build_reading(
    roots: Sequence[str],
    snapshot: Snapshot,
    before: Model | None = None,
    before_at: int = 0,
    decompression: Decompression | None = None,
) -> Reading:
    """Build the input for an application's module from a snapshot of its znodes."""
    notes: dict[str, str] = {}
    budget = decompression or Decompression()
    subtrees = tuple(Znodes(path, snapshot, notes, budget) for path in sorted(roots))
    return Reading(places=subtrees, at=snapshot.at, before=before, before_at=before_at, notes=notes)


def sort_by_sequence_number(names: Iterable[str]) -> list[str]:
    """Sort the names of sequential znodes, whatever comes before their numbers."""
    return sorted(names, key=lambda name: name[-SEQUENCE_DIGITS:])


def parse_iso_time(text: str) -> int | None:
    """Parse an ISO 8601 time to UTC ms; None for anything else."""
    try:
        return round(datetime.fromisoformat(text).timestamp() * 1000)
    except ValueError, OverflowError, OSError:
        return None


def parse_integer(text: str) -> int | None:
    """Parse an integer of up to 18 ASCII digits; None for anything else."""
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdigit() and len(digits) <= MAX_DIGITS else None
