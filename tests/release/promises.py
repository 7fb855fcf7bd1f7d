"""What a version of zkdash promises to programs, scripts and bookmarks, as lines of text that can be compared.

A later version may add lines, but must keep all of an earlier one. `demands` are the opposite: what a client has to
send. A later version must not add any.
"""

from __future__ import annotations

import argparse
import dataclasses
import re
from collections.abc import Iterator, Mapping
from enum import EnumType
from importlib import import_module
from typing import Any

import yaml
from aiohttp import web

from docs.manual.make import whole
from tests.support.advice import ROOT
from zkdash.cli.program import main
from zkdash.config.options import options_of
from zkdash.features.metrics.service import METRICS
from zkdash.web.core import PAGE_ROUTES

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
    """Yield the metrics with their labels, the pages that people open, and the other routes."""
    for family in app[METRICS].registry.collect():
        yield f"metric {family.name} {family.type} {','.join(getattr(family, '_labelnames', ()))}".rstrip()
    pages = {re.sub(r"{(\w+):[^}]*}", r"{\1}", path) for path in app[PAGE_ROUTES]}
    for route in app.router.routes():
        if route.method == "GET" and route.resource is not None:
            path = route.resource.canonical
            yield f"{'page' if path in pages else 'route'} {_unnamed(path)}"


def of_source():
    """Yield the PubSub messages, all that may be the name of a variable, and the values of the Helm chart."""
    source = "".join(file.read_text() for file in (ROOT / "zkdash").rglob("*.py"))
    yield from (f"message {name}" for name in re.findall(r'Topic\("(.+!)"\)', source))
    yield from (f"variable {name}" for name in re.findall(r'"([A-Z]+(?:_[A-Z]+)+)"', source))
    yield from _of_helm_values(yaml.safe_load((ROOT / "etc/helm/values.yaml").read_text()), "helm ")


def _of_helm_values(values, prefix):
    for key, value in values.items():
        yield prefix + key
        if isinstance(value, dict):
            yield from _of_helm_values(value, f"{prefix}{key}.")


def list_public_names():
    """Return the members of each (module, name) that the manual lists as public. Fails if a name doesn't exist."""
    page = (ROOT / "docs/reference/extending.md").read_text()
    members_by_name = {}
    for module, names in re.findall(r"^\| `(zkdash[\w.]*)` \| (.*) \|$", page, re.MULTILINE):
        for name, members in re.findall(r"`(\w+)`(?: \((.*?)\))?", names):
            owner = getattr(import_module(module), name)
            values = list(owner.__members__) if isinstance(owner, EnumType) else []
            members_by_name[module, name] = values + re.findall(r"\w+", members)
    return members_by_name


def of_python():
    for (module, name), members in list_public_names().items():
        yield f"python {module}.{name}"
        yield from (f"python {module}.{name}.{member}" for member in members)


def is_promised(line, manual):
    """Return whether users can know of a line. Only the manual makes a route, variable or message public."""
    kind, _, name = line.partition(" ")
    if kind == "route":
        path = re.escape(name).replace(r"\{\}", r"[^/\s]+")
        # The table of permissions has every route, after "GET ". The API has its own document.
        return not name.startswith("/api/v1/") and re.search(rf"(?<!GET ){path}[`?)\s]", manual) is not None
    if kind in ("variable", "message"):
        return re.search(rf"\b{re.escape(name)}(?!\w)", manual) is not None
    return True


def of_reference(text: str) -> Iterator[str]:
    """Yield every option in etc/zkdash.conf with its default."""
    section = ""
    for line in text.splitlines():
        if line.startswith("["):
            section = line
        elif found := OPTION.fullmatch(line):
            yield f"{section} {found[1]} = {found[2]}"


def of_configuration(config, folder):
    """Return the value of each option under its key, such as "clusters[prod] label = Shop". Paths are relative."""
    lines = set()
    for field in dataclasses.fields(config):
        if field.compare and field.name not in SOURCES:
            lines.update(_of_value(getattr(config, field.name), field.name))
    return {line.replace(f"{folder}/", "") for line in lines}


def _of_value(value, at):
    if dataclasses.is_dataclass(value):
        yield from _of_fields(value, at)
    elif _is_list_of_sections(value):
        for each in value:
            yield from _of_value(each, f"{at}[{each.name}]")
    elif isinstance(value, Mapping) and value:
        for key, each in value.items():
            yield from _of_value(each, f"{at}[{key}]")
    elif isinstance(value, frozenset | set):
        yield f"{at} = {sorted(map(str, value))}"
    elif isinstance(value, tuple) and value and all(map(dataclasses.is_dataclass, value)):
        for each in value:
            yield from _of_value(each, at)
    else:
        yield f"{at} = {value}"


def _of_fields(value, at):
    """The names of fields are internal, and so is what a section has beside its options and further sections."""
    is_section = bool(options_of(type(value)))
    for field in dataclasses.fields(value):
        content = getattr(value, field.name)
        if options := field.metadata.get("options"):
            yield from _of_value(content, f"{at} {options[0].key}")
        elif field.compare and (not is_section or dataclasses.is_dataclass(content) or _is_list_of_sections(content)):
            yield from _of_value(content, at)


def _is_list_of_sections(value):
    return isinstance(value, tuple) and bool(value) and all(hasattr(each, "name") for each in value)
