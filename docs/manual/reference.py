"""Write what the code knows into docs/reference: python -m docs.manual.reference, which `make fmt` runs."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from docs.manual.configuration import ALERT, SECTION_TEXTS, words_of
from docs.manual.make import everyone, whole
from docs.manual.markdown import code, from_plain_text, table
from docs.manual.rules import describe_rules
from tests.support.website.routes import ROUTES
from zkdash.access.permissions import RequiredRole
from zkdash.common.words import capitalise
from zkdash.config.alerts import notifier_types
from zkdash.config.options import Option
from zkdash.config.sections import SECTIONS
from zkdash.features.metrics.families import METRIC_KINDS
from zkdash.features.metrics.service import LAG_HELP, LAG_NAME

DOCS = Path(__file__).parents[1]
BEGIN, END = "<!-- generated: make fmt -->", "<!-- end -->"
ROLE_WORDS = {RequiredRole.NOTHING: "no sign-in", RequiredRole.OPERATOR: "`operator`", RequiredRole.ADMIN: "`admin`"}
_USAGE_WIDTH = 80


def describe_options() -> str:
    blocks = []
    for name, section in SECTIONS.items():
        blocks += [f"## `[{name}]`", from_plain_text(SECTION_TEXTS[name])]
        if name == "rules":
            blocks.append("[Rules](rules.md#all-rules) lists them with their defaults.")
        else:
            blocks.append(_options_table(_list_option_rows(section.options)))
        if name == ALERT:
            blocks += _describe_notifier_options()
    return "\n\n".join(block for block in blocks if block)


def _describe_notifier_options() -> Iterator[str]:
    """If most options of a type are those of an earlier one, they are only described there."""
    rows_by_type: dict[str, list[tuple[str, ...]]] = {}
    for kind in notifier_types().values():
        rows = _list_option_rows(kind.options)
        shared_by_type = {name: [row for row in rows if row in earlier] for name, earlier in rows_by_type.items()}
        model, shared = max(shared_by_type.items(), key=lambda item: len(item[1]), default=("", []))
        if len(shared) <= len(rows) / 2:
            shared = []
        rows_by_type[kind.name] = own = [row for row in rows if row not in shared]

        yield f"### `type = {kind.name}`"
        yield from_plain_text(capitalise(kind.words))
        yield _options_table(own)
        if shared:
            yield f"As for [`{model}`](#type--{model}): {', '.join(keys for keys, *_ in shared)}."


def _list_option_rows(options: Iterable[Option]) -> list[tuple[str, ...]]:
    return [_option_row(option) for option in options if words_of(option)]


def _options_table(rows: list[tuple[str, ...]]) -> str:
    return table(("option", "default", "meaning"), rows) if rows else ""


def _option_row(option: Option) -> tuple[str, ...]:
    keys = f"`{option.key}`, `{option.key}_file`" if option.from_file else f"`{option.key}`"
    return keys, code(option.default), from_plain_text(words_of(option))


def describe_commands() -> str:
    blocks = []
    for parser in everyone(whole()):
        arguments = [_name_argument(action) for action in parser._actions if action.help and action.dest != "help"]
        if arguments:
            description = from_plain_text(parser.description or "")
            blocks += [f"## `{parser.prog}`", description, _write_usage(parser.prog, arguments)]
    return "\n\n".join(blocks)


def _write_usage(command: str, arguments: list[str]) -> str:
    lines = [command]
    for argument in arguments:
        if len(lines[-1]) + len(argument) >= _USAGE_WIDTH:
            lines.append("   ")
        lines[-1] += f" {argument}"
    return "\n".join(["```text", *lines, "```"])


def _name_argument(action: argparse.Action) -> str:
    value = ""
    if action.choices:
        value = "|".join(action.choices)
    elif action.nargs != 0:
        value = str(action.metavar or action.dest.upper())
    name = " ".join([*action.option_strings[:1], value]).strip()
    is_optional = not action.required if action.option_strings else action.nargs in ("?", "*")
    return f"[{name}]" if is_optional else name


def describe_metrics() -> str:
    rows = [(code(LAG_NAME), "", f"{LAG_HELP} A histogram.")]
    for name, kind in METRIC_KINDS.items():
        exposed_name = f"{name}_total" if kind.counter else name
        rows.append((code(exposed_name), ", ".join(kind.labels), from_plain_text(kind.help)))
    return table(("metric", "labels", "meaning"), sorted(rows))


def describe_permissions() -> str:
    rows = []
    for role, words in ROLE_WORDS.items():
        requests = sorted(f"{route.method} {route.name}" for route in ROUTES if route.role is role)
        rows.append((words, ", ".join(map(code, requests))))
    return table(("needs", "requests"), rows)


GENERATORS = {
    DOCS / "reference/options.md": describe_options,
    DOCS / "reference/rules.md": describe_rules,
    DOCS / "reference/commands.md": describe_commands,
    DOCS / "reference/metrics.md": describe_metrics,
    DOCS / "reference/permissions.md": describe_permissions,
}


def generate_page(page: Path) -> str:
    """Return a page's text, with what the code says now between its markers."""
    before, _, rest = page.read_text().partition(BEGIN)
    _, _, after = rest.partition(END)
    return f"{before}{BEGIN}\n\n{_add_folders_to_links(GENERATORS[page](), page)}\n\n{END}{after}"


def _add_folders_to_links(text: str, page: Path) -> str:
    """The code links to a page by its name alone, such as (sessions.md), so that the page can move."""

    def add_folder(link: re.Match[str]) -> str:
        (target,) = (file for file in DOCS.rglob(link[1]) if file.parent.name != "contributing")
        return f"]({os.path.relpath(target, page.parent)}"

    return re.sub(r"\]\(([\w-]+\.md)", add_folder, text)


if __name__ == "__main__":
    for each in GENERATORS:
        each.write_text(generate_page(each))
