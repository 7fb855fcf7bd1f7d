"""The form of a rule: a line for all clusters, one for each with its own limits, and the sections they become."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import PurePath

from zkdash.config import Config, values
from zkdash.config.clusters import SAVED, group_by_ensemble
from zkdash.config.rules import (
    EVERY_CLUSTER,
    MAX_FOR_S,
    RULES_SECTION,
    RuleConfig,
    RuleOption,
    Unit,
    parse,
    parse_limit,
)
from zkdash.config.saving import Edit, stamp_of
from zkdash.features.alerts.rule_limits import format_seconds

MAX_FIELD_LENGTH = 40
_LINE_FIELDS = ("cluster", "state", "warning", "critical", "for")


class InvalidLine(ValueError):
    def __init__(self, field: str, message: str) -> None:
        super().__init__(message)
        self.field = field


@dataclass(frozen=True, slots=True)
class Line:
    """What a line's fields have. In the form, their names end with the line's number."""

    cluster: str
    is_on: bool
    warning: str
    critical: str
    duration: str

    @staticmethod
    def from_text(rule: RuleOption, cluster: str, text: str) -> Line:
        """Split valid settings. If they are off, the fields have what turning it on would mean."""
        settings = parse(rule, text)
        shown = settings or parse(rule, "on" if rule.on else rule.usual) or RuleConfig()
        limits = (_format_limit(rule, shown.warning), _format_limit(rule, shown.critical))
        return Line(cluster, settings is not None, *limits, format_seconds(shown.for_s) if shown.for_s else "")

    def to_text(self, rule: RuleOption) -> str:
        """Return the settings as a file has them. Raises InvalidLine."""
        if not self.is_on:
            return "off"
        limits = "on" if rule.unit is None else self._to_limits(rule)
        duration = self.duration or "0"
        try:
            values.seconds(duration, 0, MAX_FOR_S)
        except ValueError:
            raise InvalidLine("for", "Enter a duration of up to a day, such as 30 s or 5 min.") from None
        return f"{limits} for {duration}"

    def _to_limits(self, rule: RuleOption) -> str:
        warning, critical = _parse_field(rule, "warning", self.warning), _parse_field(rule, "critical", self.critical)
        if warning is None and critical is None:
            raise InvalidLine("warning", "Enter a limit, or turn the rule off.")
        if warning is not None and critical is not None and (critical > warning if rule.below else critical < warning):
            side = "above" if rule.below else "below"
            raise InvalidLine("critical", f"Critical can't be {side} the warning. For warnings only, leave it empty.")
        return f"{self.warning or 'off'} / {self.critical or 'off'}"


def _format_limit(rule: RuleOption, limit: float | None) -> str:
    if limit is None:
        return ""
    if rule.unit is Unit.DURATION:
        return format_seconds(limit)
    if rule.unit is Unit.BYTES:
        units = (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10))
        return next((f"{limit // size:.0f} {unit}" for unit, size in units if limit % size == 0), f"{limit:.0f}")
    return f"{limit:f}".rstrip("0").rstrip(".")


def _parse_field(rule: RuleOption, field: str, text: str) -> float | None:
    try:
        return parse_limit(rule, text or "off")
    except ValueError:
        examples = {
            Unit.DURATION: "a duration, such as 30 min or 2 h",
            Unit.BYTES: "a size, such as 500 MiB or 1.5 GiB",
            Unit.PERCENT: "a number from 0 to 100, such as 80 or 0.5",
        }
        example = examples.get(rule.unit or Unit.NUMBER, "a number without separators, such as 10000 or 1.5")
        raise InvalidLine(field, f"Enter {example}.") from None


@dataclass(frozen=True)
class RuleForm:
    """`stamp` is that of everything that was saved for the rule when the form was opened."""

    config: Config
    rule: RuleOption
    lines: Sequence[Line]
    stamp: str

    @staticmethod
    def for_saved(config: Config, rule: RuleOption) -> RuleForm:
        form = RuleForm(config, rule, (), "")
        texts = form.saved_texts
        if not form.find_file(EVERY_CLUSTER):
            texts.setdefault(EVERY_CLUSTER, rule.default)
        lines = [Line.from_text(rule, name, texts[name]) for name in sorted(texts)]  # * comes first
        return replace(form, lines=lines, stamp=form.current_stamp)

    @staticmethod
    def list_fields(config: Config, rule: RuleOption) -> list[str]:
        max_lines = 1 + len(config.clusters) + len(config.rules.saved.get(rule.name, ()))
        return ["stamp", "action", *(f"{field}-{number}" for number in range(max_lines) for field in _LINE_FIELDS)]

    @staticmethod
    def from_fields(config: Config, rule: RuleOption, typed: Mapping[str, str]) -> RuleForm:
        lines: list[Line] = []
        while typed.get(f"cluster-{len(lines)}"):
            cluster, state, *texts = (typed[f"{field}-{len(lines)}"] for field in _LINE_FIELDS)
            lines.append(Line(cluster, state != "off", *texts))
        return RuleForm(config, rule, lines, typed["stamp"])

    @property
    def _sections(self) -> Mapping[str, str]:
        return self.config.rules.saved.get(self.rule.name, {})

    @property
    def saved_texts(self) -> dict[str, str]:
        """The saved settings by cluster, or by EVERY_CLUSTER."""
        sections = self.config.saved.sections
        texts = {name: sections[section][self.rule.key] for name, section in self._sections.items()}
        return {name: text or self.rule.default for name, text in texts.items()}

    @property
    def current_stamp(self) -> str:
        return hashlib.sha256(repr(sorted(self.saved_texts.items())).encode()).hexdigest()

    @property
    def free_clusters(self) -> list[str]:
        """Those that can get a line of their own."""
        taken = {path for line in self.lines for path in self.list_covered(line.cluster)}
        return [each.name for each in self.config.clusters if each.name not in taken and not self.find_file(each.name)]

    @cached_property
    def _paths_by_cluster(self) -> Mapping[str, Sequence[str]]:
        return group_by_ensemble(self.config.clusters)

    def list_covered(self, cluster: str) -> Sequence[str]:
        """Return the clusters to which a cluster's line applies."""
        return self._paths_by_cluster.get(cluster, [cluster]) if self.rule.is_about_servers else [cluster]

    def find_file(self, cluster: str) -> str:
        """Return the file and line that override the line of a cluster, or of EVERY_CLUSTER; "" if none does."""
        for path in self.list_covered(cluster):
            source = self.config.rules.find_source(self.rule.name, path)
            if source is None or source.place == SAVED:
                return ""
        own_source = self.config.rules.find_source(self.rule.name, cluster)
        return PurePath(str(own_source.place)).name if own_source else ""

    def is_default(self, line: Line) -> bool:
        return line == Line.from_text(self.rule, EVERY_CLUSTER, self.rule.default)

    def after(self, action: str) -> RuleForm:
        """Return the form after a button that only changes its lines."""
        lines = list(self.lines)
        default = Line.from_text(self.rule, EVERY_CLUSTER, self.rule.default)
        if action == "reset":
            lines = [default if line.cluster == EVERY_CLUSTER else line for line in lines]
        elif action == "add" and (free := self.free_clusters):
            common = next((line for line in lines if line.cluster == EVERY_CLUSTER), default)
            lines.append(replace(common, cluster=free[0]))
        return replace(self, lines=[line for number, line in enumerate(lines) if action != f"remove-{number}"])

    def find_problems(self) -> dict[str, str]:
        """Return the errors by the names of their fields."""
        problems = {}
        for number, line in enumerate(self.lines):
            try:
                self._check_line(line, self.lines[:number])
            except InvalidLine as error:
                problems[f"{error.field}-{number}"] = str(error)
        return problems

    def _check_line(self, line: Line, earlier: Sequence[Line]) -> None:
        for field, text in (("warning", line.warning), ("critical", line.critical), ("for", line.duration)):
            if len(text) > MAX_FIELD_LENGTH or not text.isprintable():
                raise InvalidLine(field, f"Enter at most {MAX_FIELD_LENGTH} characters, on one line.")
        if any(each.cluster == line.cluster for each in earlier):
            raise InvalidLine("cluster", "This cluster has two lines. Remove one.")
        if not self._is_changed(line):
            return

        if line.cluster not in (EVERY_CLUSTER, *self._paths_by_cluster):
            raise InvalidLine("cluster", "This cluster no longer exists. Remove its line.")
        if file := self.find_file(line.cluster):
            raise InvalidLine("cluster", f"{file} sets this, so change it there.")
        other_lines = {each.cluster for each in self.lines} - {line.cluster}
        if others := other_lines.intersection(self.list_covered(line.cluster)):
            raise InvalidLine("cluster", f"The line of {min(others)} covers the same servers. Remove one.")

    def _is_changed(self, line: Line) -> bool:
        """Raises InvalidLine."""
        before = self.saved_texts.get(line.cluster, self.rule.default if line.cluster == EVERY_CLUSTER else None)
        settings = parse(self.rule, line.to_text(self.rule))
        return before is None or settings != parse(self.rule, before)

    def to_edits(self) -> list[Edit]:
        """Return what has changed in a form without problems. For all clusters, the default isn't saved."""
        return [replace(edit, despite_warnings=True) for edit in self._list_edits()]

    def _list_edits(self) -> Iterator[Edit]:
        texts = {line.cluster: line.to_text(self.rule) for line in self.lines}
        if parse(self.rule, texts.get(EVERY_CLUSTER, self.rule.default)) == parse(self.rule, self.rule.default):
            texts.pop(EVERY_CLUSTER, None)

        for cluster, section in self._sections.items():
            if cluster not in texts:
                yield Edit(section, None, stamp=stamp_of(self.config, section))
        for line in self.lines:
            if line.cluster in texts and self._is_changed(line):
                section = self._sections.get(line.cluster, "")
                settings = {"clusters": line.cluster, self.rule.key: texts[line.cluster]}
                name = section or self._name_section(line.cluster)
                yield Edit(name, settings, section, stamp_of(self.config, section))

    def _name_section(self, cluster: str) -> str:
        """Two admins choose the same name, so that the second is refused. A renamed cluster keeps its sections."""
        name = f"{RULES_SECTION}:saved.{self.rule.name}.{cluster}".removesuffix(f".{EVERY_CLUSTER}")
        while name in self.config.saved.sections:
            name += "_"
        return name
