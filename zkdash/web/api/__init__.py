"""How operations of the JSON API are declared.

Each handler says above it under which URL it's found, and returns an object whose class lists the fields. The OpenAPI
document (`features/api_docs`) is made of both, with the handlers' names and docstrings. A class that would share its
name with one of zkdash's own ends with Json, which the document leaves out.
"""

from __future__ import annotations

import enum
import inspect
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from types import UnionType
from typing import Annotated, Any, ClassVar, Literal, Self, Union, get_args, get_origin, get_type_hints

from aiohttp import web

from zkdash.access.permissions import RequiredRole
from zkdash.apps.application import application_types
from zkdash.common.clock import iso
from zkdash.common.docstrings import docstring
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import json_response
from zkdash.web.core.words import TEXTS
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper.states import State

Schema = dict[str, Any]
Register = Callable[[Callable[[web.Request], Awaitable[Any]]], "Operation"]


class Keywords:
    """Further keywords of a field's schema, such as its maximum."""

    def __init__(self, **keywords: Any) -> None:
        self.keywords = keywords


Time = Annotated[str, Keywords(format="date-time", pattern=r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$"), iso]
"""UTC milliseconds in zkdash."""
SessionId = Annotated[str, Keywords(pattern=r"^0x[0-9a-f]{1,16}$"), hex_id]
Rounded = Annotated[float, partial(round, ndigits=3)]
TYPES = {str: "string", int: "integer", float: "number", bool: "boolean"}
TIMES = re.compile(r"(\w+_)?(at|since)|until|start|end|oldest|opened|silent|ended|back")
"""The names of times, which are UTC milliseconds in zkdash."""
SCHEMAS: dict[str, Schema] = {}
"""The schemas of all classes that `schema_of` has met, by their names in the document."""
DEFAULT_LIMIT = 200
MAX_LIMIT = 1000
Id = Annotated[int, Keywords(minimum=0)]
Limit = Annotated[int, Keywords(minimum=1, maximum=MAX_LIMIT, default=DEFAULT_LIMIT)]
Flag = Annotated[Literal["0", "1"], Keywords(default="0")]
Switch = Annotated[Literal[0, 1], Keywords(default=1)]
ZnodePath = Annotated[str, Keywords(default="/")]
UNMASK = "1: return secrets unmasked. This requires permission and is recorded in the audit log."
SESSION_STATE = (
    "The state of zkdash's ZooKeeper session with the cluster. SUSPENDED: the connection broke, but the session may "
    "still be valid. LOST: there is no session, because it ended or none has been opened yet."
)
JSON = "application/json"
REFUSED = (400, 401, 403)
"""The statuses with which every operation may refuse a request."""


def schema_of(hint: Any) -> Schema:
    """Return the JSON Schema of a type. A class of `Fields` is referred to by its name."""
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        schema = schema_of(arguments[0])
        for note in arguments[1:]:
            if isinstance(note, str):
                schema["description"] = note
            elif isinstance(note, Keywords):
                schema |= note.keywords
        if "description" in schema and schema.get("format") == "date-time":
            schema["description"] += " ISO 8601 in UTC, with milliseconds."
        return schema
    if origin in (Union, UnionType):
        return _one_of([schema_of(argument) for argument in arguments if argument is not type(None)], hint)
    if origin is list:
        return {"type": "array", "items": schema_of(arguments[0])}
    if origin is dict:
        return {"type": "object"} | ({} if arguments[1] is Any else {"additionalProperties": schema_of(arguments[1])})
    if origin is Literal:
        return {"type": TYPES[type(arguments[0])], "enum": list(arguments)}
    if issubclass(hint, Fields):
        return {"$ref": f"#/components/schemas/{hint.named_schema()}"}
    if issubclass(hint, enum.Enum):
        return {"type": "string", "enum": [str(value) for value in hint]}
    return {"type": TYPES[hint]}


def _one_of(options: list[Schema], hint: Any) -> Schema:
    if type(None) not in get_args(hint):
        return {"oneOf": options}
    if "$ref" in options[0]:
        return {"oneOf": [options[0], {"type": "null"}]}
    more = {"enum": [*options[0]["enum"], None]} if "enum" in options[0] else {}
    return options[0] | {"type": [options[0]["type"], "null"]} | more


class Fields(dict[str, Any]):
    """A JSON object or the parameters of a query. The docstring of each subclass lists its fields, as `name: meaning`.

    A field has the type that the class annotates. Without one, it has that of the same attribute of the class `of`,
    whose objects it shows; otherwise it's text. `from_` is the field `from`, because Python reserves that word.
    """

    _source: ClassVar[type] = object
    _optional: ClassVar[frozenset[str]] = frozenset()

    def __init_subclass__(cls, of: type | None = None, optional: Iterable[str] = ()) -> None:
        cls._source = of or cls._source
        cls._optional |= frozenset(optional)

    @classmethod
    def of(cls, source: object = None, /, **given: object) -> Self:
        """Return an object as JSON: its attributes of the same names as the fields, and what is `given` instead.

        Values are converted to the fields' types: times and session ids to text, objects to their own JSON, and what is
        empty or 0 to null, if the field allows that.
        """
        attributes, conversions = cls._conversions()
        derived = cls(
            {name: given[name] if name in given else getattr(source, attribute) for name, attribute in attributes}
        )
        for name, convert in conversions:
            if derived[name] is not None:
                derived[name] = convert(derived[name])
        return derived

    @classmethod
    @cache
    def types(cls) -> dict[str, Any]:
        """Return the types of all fields, with their descriptions."""
        hints = get_type_hints(cls, include_extras=True)
        annotated = {name.rstrip("_"): hint for name, hint in hints.items() if not name.startswith("_")}
        types: dict[str, Any] = {}
        for base in reversed(cls.__mro__[: cls.__mro__.index(Fields)]):
            for name, text in _documented(base)[1].items():
                types[name] = Annotated[annotated.get(name) or _type_in(cls._source, name), text]
        return types | {name: hint for name, hint in annotated.items() if name not in types}

    @classmethod
    @cache
    def named_schema(cls) -> str:
        """Put the schema into the document, and return its name there."""
        name = cls.__name__.removesuffix("Json")
        SCHEMAS[name] = {
            "type": "object",
            "description": _documented(cls)[0],
            "properties": {field: schema_of(hint) for field, hint in cls.types().items()},
            "required": [field for field in cls.types() if field not in cls._optional],
            "additionalProperties": False,
        }
        return name

    @classmethod
    @cache
    def _conversions(cls) -> tuple[list[tuple[str, str]], list[tuple[str, Callable[[Any], Any]]]]:
        """Return the attribute that each field shows, and how the values of some fields are converted."""
        converted = [(name, convert) for name, hint in cls.types().items() if (convert := _converter(hint)) is not None]
        return [(name, _attribute(cls._source, name)) for name in cls.types()], converted


def _documented(shape: type) -> tuple[str, dict[str, str]]:
    """Split a class's docstring into its description and those of its fields."""
    parts = re.split(r"^(\w+): ", docstring(shape), flags=re.MULTILINE)
    about, *fields = (" ".join(part.split()) for part in parts)
    return about, dict(zip(fields[::2], fields[1::2], strict=True))


def _attribute(source: type, name: str) -> str:
    """Return the name of a field's attribute. Seconds are only named in Python: `elapsed_s`."""
    return f"{name}_s" if f"{name}_s" in get_type_hints(source) else name


def _type_in(source: type, name: str) -> Any:
    """Return the type in the API of the attribute that a field shows."""
    attribute = _attribute(source, name)
    member = getattr(source, attribute, None)
    if isinstance(member, property):
        return _as_json(name, get_type_hints(member.fget)["return"])
    return _as_json(name, get_type_hints(source).get(attribute, str))


def _as_json(name: str, hint: Any) -> Any:
    arguments = get_args(hint)
    if type(None) in arguments:
        return _as_json(name, arguments[0]) | None
    if get_origin(hint) in (tuple, Sequence):
        return list[arguments[0]]  # type: ignore[valid-type]  # it's only known here
    if hint is int and TIMES.fullmatch(name):
        return Time
    if hint is int and name == "session_id":
        return SessionId
    return Rounded if hint is float and name.endswith("_ms") else hint


def _converter(hint: Any) -> Callable[[Any], Any] | None:
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return next((note for note in arguments[1:] if callable(note)), None) or _converter(arguments[0])
    if origin in (Union, UnionType):
        convert = _converter(arguments[0])
        is_text = str in (arguments[0], *get_args(arguments[0])[:1])
        return (lambda value: (convert(value) if convert else value) if value else None) if is_text else convert
    if origin is list:
        convert = _converter(arguments[0])
        return list if convert is None else lambda values: [convert(value) for value in values]
    if isinstance(hint, type) and issubclass(hint, Fields):
        return lambda value: value if isinstance(value, dict) else hint.of(value)
    return None


def read_limit(query: Query) -> int:
    """Return how many entries are requested."""
    return query.integer("limit", DEFAULT_LIMIT, 1, MAX_LIMIT) or DEFAULT_LIMIT


@dataclass(frozen=True)
class Operation:
    """A handler of the API, and what the document says about it besides its name and docstring.

    It responds with the status `ok`, or with one of `problems` for an error. `query` lists the parameters, `body`
    the fields of the request body. `answer` is the type of the response, by default the handler's return type. `of` is
    its content type, and `also` describes any others.
    """

    handler: Callable[[web.Request], Awaitable[Any]]
    method: str
    path: str
    tag: str
    problems: tuple[int, ...]
    role: RequiredRole
    query: Any = None
    body: Any = None
    answer: Any = None
    ok: int = 200
    of: str = JSON
    also: Mapping[str, Schema] = field(default_factory=dict)

    async def respond(self, request: web.Request) -> web.StreamResponse:
        """Refuse unknown parameters, and send what the handler returns as JSON."""
        if self.method != "POST" and 400 in self.problems:
            Query(request, self.query.types() if self.query else ())
        result = await self.handler(request)
        return result if isinstance(result, web.StreamResponse) else json_response(result, self.ok)

    def described(self) -> Schema:
        """Return the operation as in the document."""
        schema = schema_of(self.answer or get_type_hints(self.handler, include_extras=True)["return"])
        meaning = schema.pop("description", "") or _component(schema)["description"]
        summary, _, more = (inspect.getdoc(self.handler) or "").partition("\n\n")
        first, *others = self.handler.__name__.split("_")
        problem = {"application/problem+json": {"schema": schema_of(ProblemJson)}}
        operation: Schema = {
            "tags": [self.tag],
            "operationId": first + "".join(map(str.capitalize, others)),
            "summary": " ".join(summary.split()).removesuffix("."),
            "parameters": [
                *(parameter | {"required": True} for parameter in _parameters("path", _hints_in(self.path))),
                *_parameters("query", self.query.types() if self.query else {}),
            ],
            "responses": {f"{self.ok}": {"description": meaning, "content": {self.of: {"schema": schema}, **self.also}}}
            | {
                f"{status}": {"description": TEXTS["problems"][f"{status}"], "content": problem}
                for status in self.problems
            },
        }
        if more:
            operation["description"] = " ".join(more.split())
        if self.body:
            sent = schema_of(self.body)
            operation["requestBody"] = {
                "required": bool(_component(sent)["required"]),
                "content": {JSON: {"schema": sent}},
            }
        return operation


def get(
    path: str,
    tag: str,
    *problems: int,
    role: RequiredRole = RequiredRole.VIEWER,
    refused: tuple[int, ...] = REFUSED,
    **more: Any,
) -> Register:
    """Make a handler an operation that only reads. For `more` see `Operation`."""
    problems = (*refused, *((404,) if "{" in path else ()), *problems)
    return lambda handler: Operation(handler, "GET", path, tag, problems, role, **more)


def act(method: str, path: str, *problems: int, **more: Any) -> Register:
    """Make a handler an operation that changes something about alerts. For `more` see `Operation`."""
    of_body = (413, 415) if "body" in more else ()
    problems = (*REFUSED, *((404,) if "{" in path else ()), *problems, 503, *of_body)
    return lambda handler: Operation(handler, method, path, "alerts", problems, RequiredRole.OPERATOR, **more)


def _hints_in(path: str) -> dict[str, Any]:
    """Return the types of the placeholders {…} in a URL, which follow from the word before each."""
    known: dict[str, Any] = {
        "clusters": Annotated[str, "The cluster's name in zkdash's configuration."],
        "servers": Annotated[str, "The server's client address, host:port."],
        "apps": Annotated[str, f"The type of application: {', '.join(application_types())}."],
        "events": Annotated[Id, "The event's id."],
        "incidents": Annotated[Id, "The incident's id."],
        "deliveries": Annotated[str, "The delivery's id."],
        "silences": Annotated[Id, "The silence's id."],
        "alert-routes": Annotated[str, "The route's name: NAME in the section [alert:NAME] of the configuration."],
    }
    return {name: known[before] for before, name in re.findall(r"([\w-]+)/\{(\w+)\}", path)}


def _parameters(place: str, hints: dict[str, Any]) -> list[Schema]:
    parameters = []
    for name, hint in hints.items():
        schema = schema_of(hint)
        style = {"style": "form", "explode": True} if schema["type"] == "array" else {}
        parameters.append(
            {"name": name, "in": place, "description": schema.pop("description"), "schema": schema, **style}
        )
    return parameters


def _component(schema: Schema) -> Schema:
    """Return a schema, or the one that it refers to."""
    return SCHEMAS[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema


class PathParameters(Fields):
    """The path of a znode or subtree.

    path: The path of the znode, or of the subtree's root, relative to the cluster's chroot path.
    """

    path: ZnodePath


class InvalidField(Fields):
    """An invalid field of a request.

    field: The field's name.
    detail: What is wrong, and what is allowed.
    """


class ProblemJson(Fields, optional=("cluster", "state", "since", "reference", "errors")):
    """An error (RFC 9457).

    type: Always about:blank: `status` is the type of error.
    title: The error in a few words.
    status: The HTTP status code.
    detail: What is wrong, and what to do about it.
    instance: The path of the requested URL.
    cluster: The cluster that zkdash isn't connected to.
    since: When `state` started.
    reference: For an internal error: search zkdash's log for this text.
    errors: For an invalid request: the invalid fields.
    """

    type: Annotated[str, Keywords(const="about:blank")]
    status: int
    state: Annotated[State, SESSION_STATE]
    since: Time | None
    errors: list[InvalidField]
