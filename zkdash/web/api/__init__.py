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
from http import HTTPStatus
from types import UnionType
from typing import Annotated, Any, ClassVar, Literal, Self, Union, get_args, get_origin, get_type_hints

from aiohttp import web

from zkdash.access.permissions import RequiredRole
from zkdash.apps.application import application_types
from zkdash.common.clock import format_iso_time
from zkdash.common.docstrings import read_docstring
from zkdash.common.events import State
from zkdash.web.core.query import Query, check_for_unknown_parameters
from zkdash.web.core.rendering import json_response
from zkdash.web.core.words import TEXTS
from zkdash.znodes.stat import hex_id

Schema = dict[str, Any]
Register = Callable[[Callable[[web.Request], Awaitable[Any]]], "Operation"]


class Keywords:
    """Further keywords of a field's schema, such as its maximum."""

    def __init__(self, **keywords: Any) -> None:
        self.keywords = keywords


Time = Annotated[
    str, Keywords(format="date-time", pattern=r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$"), format_iso_time
]
"""UTC milliseconds in zkdash."""
SessionId = Annotated[str, Keywords(pattern=r"^0x[0-9a-f]{1,16}$"), hex_id]
Rounded = Annotated[float, partial(round, ndigits=3)]
JSON_TYPES = {str: "string", int: "integer", float: "number", bool: "boolean"}
TIME_FIELD_NAME = re.compile(r"(\w+_)?(at|since)|until|start|end|oldest|opened|silent|ended|back")
"""The names of times, which are UTC milliseconds in zkdash."""
SCHEMAS: dict[str, Schema] = {}
"""The schemas of all classes that `to_json_schema` has met, by their names in the document."""
DEFAULT_LIMIT = 200
MAX_LIMIT = 1000
Id = Annotated[int, Keywords(minimum=0)]
Limit = Annotated[int, Keywords(minimum=1, maximum=MAX_LIMIT, default=DEFAULT_LIMIT)]
Flag = Annotated[Literal["0", "1"], Keywords(default="0")]
Switch = Annotated[Literal[0, 1], Keywords(default=1)]
ZnodePath = Annotated[str, Keywords(default="/")]
UNMASK_DESCRIPTION = "1: return secrets unmasked. This requires permission and is recorded in the audit log."
SESSION_STATE_DESCRIPTION = (
    "The state of zkdash's ZooKeeper session with the cluster. SUSPENDED: the connection broke, but the session may "
    "still be valid. LOST: there is no session, because it ended or none has been opened yet."
)
JSON = "application/json"
COMMON_ERROR_STATUSES = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
"""The statuses with which every operation may refuse a request."""


def to_json_schema(hint: Any) -> Schema:
    """Return the JSON Schema of a type. A class of `Fields` is referred to by its name."""
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return _add_annotations(to_json_schema(arguments[0]), notes=arguments[1:])
    if origin in (Union, UnionType):
        return _describe_union(arguments)
    if origin is list:
        (item_type,) = arguments
        return {"type": "array", "items": to_json_schema(item_type)}
    if origin is dict:
        _, value_type = arguments
        if value_type is Any:
            return {"type": "object"}
        return {"type": "object", "additionalProperties": to_json_schema(value_type)}
    if origin is Literal:
        return {"type": JSON_TYPES[type(arguments[0])], "enum": list(arguments)}

    if issubclass(hint, Fields):
        return {"$ref": f"#/components/schemas/{hint.register_schema()}"}
    if issubclass(hint, enum.Enum):
        return {"type": "string", "enum": [str(value) for value in hint]}
    return {"type": JSON_TYPES[hint]}


def _add_annotations(schema: Schema, notes: Iterable[object]) -> Schema:
    for note in notes:
        if isinstance(note, str):
            schema["description"] = note
        elif isinstance(note, Keywords):
            schema |= note.keywords

    if "description" in schema and schema.get("format") == "date-time":
        schema["description"] += " ISO 8601 in UTC, with milliseconds."
    return schema


def _describe_union(members: Sequence[Any]) -> Schema:
    options = [to_json_schema(member) for member in members if member is not type(None)]
    if type(None) not in members:
        are_objects = all("$ref" in option for option in options)
        return {"type": "object", "oneOf": options} if are_objects else {"oneOf": options}

    schema = options[0]
    if "$ref" in schema:
        return {"oneOf": [schema, {"type": "null"}]}
    nullable = schema | {"type": [schema["type"], "null"]}
    if "enum" in schema:
        nullable["enum"] = [*schema["enum"], None]
    return nullable


class Fields(dict[str, Any]):
    """A JSON object or the parameters of a query. The docstring of each subclass lists its fields, as `name: meaning`.

    A field has the type that the class annotates. Without one, it has that of the same attribute of `source`,
    whose objects it shows; otherwise it's text. `from_` is the field `from`, because Python reserves that word.
    """

    _source: ClassVar[type] = object
    _optional: ClassVar[frozenset[str]] = frozenset()

    def __init_subclass__(cls, source: type | None = None, optional: Iterable[str] = ()) -> None:
        cls._source = source or cls._source
        cls._optional |= frozenset(optional)

    @classmethod
    def from_object(cls, source: object = None, /, **overrides: object) -> Self:
        """Return an object as JSON: its attributes of the same names as the fields, and what is `overrides` instead.

        Values are converted to the fields' types: times and session ids to text, objects to their own JSON, and what is
        empty or 0 to null, if the field allows that.
        """
        fields_and_attributes, fields_and_converters = cls._plan_conversion()
        result = cls(
            {
                name: overrides[name] if name in overrides else getattr(source, attribute)
                for name, attribute in fields_and_attributes
            }
        )
        for name, convert in fields_and_converters:
            if result[name] is not None:
                result[name] = convert(result[name])
        return result

    @classmethod
    @cache
    def types(cls) -> dict[str, Any]:
        """Return the types of all fields, with their descriptions."""
        hints = get_type_hints(cls, include_extras=True)
        annotated = {name.rstrip("_"): hint for name, hint in hints.items() if not name.startswith("_")}

        types: dict[str, Any] = {}
        for base in reversed(cls.__mro__[: cls.__mro__.index(Fields)]):
            _, field_descriptions = _parse_docstring(base)
            for name, description in field_descriptions.items():
                types[name] = Annotated[annotated.get(name) or _infer_field_type(cls._source, name), description]
        return types | {name: hint for name, hint in annotated.items() if name not in types}

    @classmethod
    @cache
    def register_schema(cls) -> str:
        """Put the schema into the document, and return its name there."""
        name = cls.__name__.removesuffix("Json")
        description, _ = _parse_docstring(cls)
        SCHEMAS[name] = {
            "type": "object",
            "description": description,
            "properties": {field: to_json_schema(hint) for field, hint in cls.types().items()},
            "required": [field for field in cls.types() if field not in cls._optional],
        }
        return name

    @classmethod
    @cache
    def _plan_conversion(cls) -> tuple[list[tuple[str, str]], list[tuple[str, Callable[[Any], Any]]]]:
        """Return the attribute that each field shows, and how the values of some fields are converted."""
        fields_and_converters = [
            (name, convert) for name, hint in cls.types().items() if (convert := _find_converter(hint)) is not None
        ]
        fields_and_attributes = [(name, _find_attribute_name(cls._source, name)) for name in cls.types()]
        return fields_and_attributes, fields_and_converters


def _parse_docstring(fields_class: type) -> tuple[str, dict[str, str]]:
    """Split a class's docstring into its description and those of its fields."""
    parts = re.split(r"^(\w+): ", read_docstring(fields_class), flags=re.MULTILINE)
    description, *names_and_meanings = (" ".join(part.split()) for part in parts)
    return description, dict(zip(names_and_meanings[::2], names_and_meanings[1::2], strict=True))


def _find_attribute_name(source: type, name: str) -> str:
    """Return the name of a field's attribute. Seconds are only named in Python: `elapsed_s`."""
    return f"{name}_s" if f"{name}_s" in get_type_hints(source) else name


def _infer_field_type(source: type, name: str) -> Any:
    """Return the type in the API of the attribute that a field shows."""
    attribute = _find_attribute_name(source, name)
    member = getattr(source, attribute, None)
    if isinstance(member, property):
        return _to_api_type(name, get_type_hints(member.fget)["return"])
    return _to_api_type(name, get_type_hints(source).get(attribute, str))


def _to_api_type(name: str, hint: Any) -> Any:
    arguments = get_args(hint)
    if type(None) in arguments:
        return _to_api_type(name, arguments[0]) | None
    if get_origin(hint) in (tuple, Sequence):
        return list[arguments[0]]  # type: ignore[valid-type]  # it's only known here
    if hint is int and TIME_FIELD_NAME.fullmatch(name):
        return Time
    if hint is int and name == "session_id":
        return SessionId
    return Rounded if hint is float and name.endswith("_ms") else hint


def _find_converter(hint: Any) -> Callable[[Any], Any] | None:
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return next((note for note in arguments[1:] if callable(note)), None) or _find_converter(arguments[0])
    if origin in (Union, UnionType):
        convert = _find_converter(arguments[0])
        return partial(_convert_optional_text, convert) if _is_text_type(arguments[0]) else convert
    if origin is list:
        convert = _find_converter(arguments[0])
        return list if convert is None else lambda values: [convert(value) for value in values]
    if isinstance(hint, type) and issubclass(hint, Fields):
        return lambda value: value if isinstance(value, dict) else hint.from_object(value)
    return None


def _is_text_type(hint: Any) -> bool:
    return hint is str or get_args(hint)[:1] == (str,)


def _convert_optional_text(convert: Callable[[Any], Any] | None, value: Any) -> Any:
    if not value:
        return None  # the API has null for an empty text
    return convert(value) if convert else value


def read_limit(query: Query) -> int:
    """Return how many entries are requested."""
    return query.integer("limit", default=DEFAULT_LIMIT, minimum=1, maximum=MAX_LIMIT)


@dataclass(frozen=True)
class Operation:
    """A handler of the API, and what the document says about it besides its name and docstring.

    `query` lists the parameters, `body` the fields of the request body. `response_type` is by default the handler's
    return type.
    """

    handler: Callable[[web.Request], Awaitable[Any]]
    method: str
    path: str
    tag: str
    error_statuses: Sequence[HTTPStatus]
    role: RequiredRole
    query: Any = None
    required_parameters: Sequence[str] = ()
    body: Any = None
    response_type: Any = None
    success_status: HTTPStatus = HTTPStatus.OK
    content_type: str = JSON
    other_content_types: Mapping[str, Schema] = field(default_factory=dict)

    async def respond(self, request: web.Request) -> web.StreamResponse:
        """Refuse unknown parameters, and send what the handler returns as JSON."""
        if self.method != "POST" and HTTPStatus.BAD_REQUEST in self.error_statuses:
            check_for_unknown_parameters(request, allowed=self.query.types() if self.query else ())
        result = await self.handler(request)
        return result if isinstance(result, web.StreamResponse) else json_response(result, self.success_status)

    def to_openapi(self) -> Schema:
        """Return the operation as in the document."""
        summary, _, details = (inspect.getdoc(self.handler) or "").partition("\n\n")
        verb, *other_words = self.handler.__name__.split("_")
        responses = self._describe_responses()
        path_parameters = _describe_parameters("path", _infer_path_parameters(self.path))
        query_parameters = _describe_parameters("query", self.query.types() if self.query else {})
        for parameter in query_parameters:
            if parameter["name"] in self.required_parameters:
                parameter["required"] = True

        operation: Schema = {
            "tags": [self.tag],
            "operationId": verb + "".join(word.capitalize() for word in other_words),
            "summary": " ".join(summary.split()).removesuffix("."),
            "parameters": [parameter | {"required": True} for parameter in path_parameters] + query_parameters,
            "responses": responses,
        }
        if details:
            operation["description"] = " ".join(details.split())
        if self.body:
            body_schema = to_json_schema(self.body)
            _forbid_unknown_fields(body_schema)
            operation["requestBody"] = {
                "required": bool(_resolve_reference(body_schema)["required"]),
                "content": {JSON: {"schema": body_schema}},
            }
        return operation

    def _describe_responses(self) -> Schema:
        schema = to_json_schema(self.response_type or get_type_hints(self.handler, include_extras=True)["return"])
        description = schema.pop("description", "") or _resolve_reference(schema)["description"]
        content = {self.content_type: {"schema": schema}, **self.other_content_types}
        responses = {str(self.success_status): {"description": description, "content": content}}

        problem = {"application/problem+json": {"schema": to_json_schema(ProblemJson)}}
        for status in self.error_statuses:
            responses[str(status)] = {"description": TEXTS["problems"][str(status)], "content": problem}
        return responses


def get(
    path: str,
    *,
    tag: str,
    errors: Sequence[HTTPStatus] = (),
    role: RequiredRole = RequiredRole.VIEWER,
    common_errors: Sequence[HTTPStatus] = COMMON_ERROR_STATUSES,
    **operation_fields: Any,
) -> Register:
    """Make a handler an operation that only reads. For `operation_fields` see `Operation`."""
    error_statuses = [*common_errors, *_list_path_errors(path), *errors]
    return lambda handler: Operation(handler, "GET", path, tag, error_statuses, role, **operation_fields)


def alert_action(
    method: str, path: str, *, tag: str = "alerts", errors: Sequence[HTTPStatus] = (), **operation_fields: Any
) -> Register:
    """Make a handler an operation of operators, mostly about alerts. For `operation_fields` see `Operation`."""
    error_statuses = [*COMMON_ERROR_STATUSES, *_list_path_errors(path), *errors, HTTPStatus.SERVICE_UNAVAILABLE]
    if "body" in operation_fields:
        error_statuses += [HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.UNSUPPORTED_MEDIA_TYPE]
    return lambda handler: Operation(
        handler, method, path, tag, error_statuses, RequiredRole.OPERATOR, **operation_fields
    )


def _list_path_errors(path: str) -> list[HTTPStatus]:
    """Return 404 for a path with placeholders, which may name something that doesn't exist."""
    return [HTTPStatus.NOT_FOUND] if "{" in path else []


def _infer_path_parameters(path: str) -> dict[str, Any]:
    """Return the types of the placeholders {…} in a URL, which follow from the word before each."""
    type_by_collection: dict[str, Any] = {
        "clusters": Annotated[str, "The cluster's name in zkdash's configuration."],
        "servers": Annotated[str, "The server's client address, host:port."],
        "apps": Annotated[str, f"The type of application: {', '.join(application_types())}."],
        "events": Annotated[Id, "The event's id."],
        "outages": Annotated[Id, "The outage's id."],
        "incidents": Annotated[Id, "The alert's id."],
        "deliveries": Annotated[str, "The delivery's id."],
        "silences": Annotated[Id, "The silence's id."],
        "alert-routes": Annotated[str, "The route's name: NAME in the section [alert:NAME] of the configuration."],
    }
    return {name: type_by_collection[collection] for collection, name in re.findall(r"([\w-]+)/\{(\w+)\}", path)}


def _describe_parameters(location: str, type_by_name: dict[str, Any]) -> list[Schema]:
    parameters = []
    for name, hint in type_by_name.items():
        schema = to_json_schema(hint)
        style = {"style": "form", "explode": True} if schema["type"] == "array" else {}
        parameters.append(
            {"name": name, "in": location, "description": schema.pop("description"), "schema": schema, **style}
        )
    return parameters


def _forbid_unknown_fields(schema: Schema) -> None:
    """Close the objects of a request body. Those of responses stay open, because they may gain fields."""
    resolved = _resolve_reference(schema)
    if "properties" in resolved:
        resolved["additionalProperties"] = False
        for field_schema in resolved["properties"].values():
            _forbid_unknown_fields(field_schema)


def _resolve_reference(schema: Schema) -> Schema:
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
    since: When `state` started. If that is CONNECTED, when the read stalled or failed.
    reference: For an internal error: search zkdash's log for this text.
    errors: For an invalid request: the invalid fields.
    """

    type: Annotated[str, Keywords(const="about:blank")]
    status: int
    state: Annotated[State, SESSION_STATE_DESCRIPTION]
    since: Time | None
    errors: list[InvalidField]
