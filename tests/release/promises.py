"""What a version of zkdash promises to programs, scripts and bookmarks, as lines of text that can be compared.

A later version may add lines, but must keep all of an earlier one. `demands` are the opposite: what a client has to
send. A later version must not add any.
"""

from __future__ import annotations

import argparse
import dataclasses
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from aiohttp import web

from docs.manual.make import whole
from zkdash.cli.program import main
from zkdash.features.metrics.service import METRICS

Schema = Mapping[str, Any]
OPTION = re.compile(r"#?(\w+) = ?(.*)")
COMMANDS = {
    "valid": ["check", "a=zk1:2181"],
    "cluster without a name": ["check", "zk1:2181"],
    "two clusters with one name": ["check", "a=zk1:2181", "a=zk2:2181"],
    "missing file": ["check", "-c", "/missing/zkdash.conf"],
    "unknown option": ["check", "--nonsense"],
    "help": ["--help"],
    "version": ["--version"],
    "export of an unknown cluster": ["export", "b:/", "a=zk1:2181"],
    "test of an unknown route": ["alerts", "test", "b", "a=zk1:2181"],
}
"""Arguments whose exit codes are recorded. None of them connects to anything."""
SOURCES = {"files", "includes", "warnings"}
"""The fields of a configuration that say where it's from, not what it means."""


def of_api(document: Schema) -> Iterator[str]:
    """Yield the operations of an OpenAPI document, their parameters, and the fields and values of their messages."""
    for where, operation in _operations(document):
        yield where
        for parameter in operation.get("parameters", ()):
            parameter = _resolved(parameter, document)
            yield from of_schema(parameter["schema"], document, f"{where} {parameter['in']} {parameter['name']}")
        for way, message in (("body", operation.get("requestBody", {})), *operation["responses"].items()):
            for content_type, content in _resolved(message, document).get("content", {}).items():
                yield f"{where} {way} {content_type}"
                yield from of_schema(content.get("schema", {}), document, f"{where} {way} ")


def demands(document: Schema) -> Iterator[str]:
    """Yield the parameters and fields that an OpenAPI document requires in requests."""
    for where, operation in _operations(document):
        for parameter in operation.get("parameters", ()):
            if _resolved(parameter, document).get("required"):
                yield f"{where} requires {_resolved(parameter, document)['name']}"
        for content in operation.get("requestBody", {}).get("content", {}).values():
            for line in of_schema(content["schema"], document, f"{where} requires "):
                if line.endswith(" always"):
                    yield line


def of_schema(schema: Schema, document: Schema, at: str, inside: tuple[str, ...] = ()) -> Iterator[str]:
    """Yield the fields that a JSON Schema describes, with their types and values, and which of them always exist."""
    if "$ref" in schema:
        if schema["$ref"] in inside:
            return
        inside = (*inside, schema["$ref"])
    schema = _resolved(schema, document)
    types = schema.get("type", ())
    yield from (f"{at}: {name}" for name in ([types] if isinstance(types, str) else types))
    yield from (f"{at} = {value}" for value in (*schema.get("enum", ()), *filter(None, [schema.get("const")])))
    yield from (f"{at}.{name} always" for name in schema.get("required", ()))
    for name, field in schema.get("properties", {}).items():
        yield f"{at}.{name}"
        yield from of_schema(field, document, f"{at}.{name}", inside)
    for name, key in (("[]", "items"), (".*", "additionalProperties")):
        if isinstance(schema.get(key), Mapping):
            yield from of_schema(schema[key], document, at + name, inside)
    for part in (*schema.get("oneOf", ()), *schema.get("anyOf", ()), *schema.get("allOf", ())):
        yield from of_schema(part, document, at, inside)


def _operations(document: Schema) -> Iterator[tuple[str, Schema]]:
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield f"{method.upper()} {_unnamed(path)}", operation


def _resolved(schema: Schema, document: Schema) -> Schema:
    while "$ref" in schema:
        target: Any = document
        for step in schema["$ref"].removeprefix("#/").split("/"):
            target = target[step]
        schema = target
    return schema


def _unnamed(path: str) -> str:
    """Return a route's path without the names of its parameters, which aren't part of URLs."""
    return re.sub(r"{[^}]*}", "{}", path)


def of_command_line() -> Iterator[str]:
    """Yield the commands with their options, the options' values, and exit codes."""
    yield from _of_parser(whole(), "zkdash")
    for what, arguments in COMMANDS.items():
        yield f"exit code {main(arguments)}: {what}"


def _of_parser(parser: argparse.ArgumentParser, command: str) -> Iterator[str]:
    yield command
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, subcommand in action.choices.items():
                yield from _of_parser(subcommand, f"{command} {name}")
            continue
        value = "" if action.nargs == 0 else " VALUE"
        yield from (f"{command} {name}{value}" for name in action.option_strings)
        yield from (f"{command} {action.dest} {choice}" for choice in action.choices or ())


def of_site(app: web.Application) -> Iterator[str]:
    """Yield the metrics with their labels, and the URLs of all pages."""
    for family in app[METRICS].registry.collect():
        yield f"metric {family.name} {family.type} {','.join(getattr(family, '_labelnames', ()))}".rstrip()
    for route in app.router.routes():
        if route.method == "GET" and route.resource is not None:
            yield f"page {_unnamed(route.resource.canonical)}"


def of_reference(text: str) -> Iterator[str]:
    """Yield every option in etc/zkdash.conf with its default."""
    section = ""
    for line in text.splitlines():
        if line.startswith("["):
            section = line
        elif found := OPTION.fullmatch(line):
            yield f"{section} {found[1]} = {found[2]}"


def of_configuration(value: Any, folder: Path, at: str = "") -> Iterator[tuple[str, str]]:
    """Yield each field of a configuration and its value as text. Paths are relative to `folder`."""
    if dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            if field.compare and field.name not in SOURCES:
                yield from of_configuration(getattr(value, field.name), folder, f"{at}.{field.name}")
    elif isinstance(value, tuple) and value and all(map(dataclasses.is_dataclass, value)):
        for number, each in enumerate(value):
            yield from of_configuration(each, folder, f"{at}[{getattr(each, 'name', number)}]")
    elif isinstance(value, Mapping) and value:
        for key, each in value.items():
            yield from of_configuration(each, folder, f"{at}[{key}]")
    elif isinstance(value, frozenset | set):
        yield at, str(sorted(map(str, value)))
    else:
        yield at, str(value).replace(f"{folder}/", "")
