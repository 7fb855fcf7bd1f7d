"""The fields of a receiver's form, and the section that they stand for. Pure functions."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import count

from zkdash.alerts.notifiers import HIDDEN, shown_url
from zkdash.alerts.notifiers.robots import find_robot
from zkdash.alerts.notifiers.service_urls import find_own_format
from zkdash.common.words import capitalise, describe_excess
from zkdash.config import Config, grammar, values
from zkdash.config.access import parse_granted_paths
from zkdash.config.alerts import ALERT_PREFIX, DEFAULT_TYPE, TRIGGERS, AlertConfig
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.saved import Problems, Settings
from zkdash.config.saved_urls import find_url_problem
from zkdash.config.saving import MAX_VALUE_LENGTH, Edit, Refused, section_as_text, stamp_of
from zkdash.features.alerts.receiver_types import name_receiver_type

FIELDS = (
    "action", "stamp", "url", "secret", "remove_secret", "send", "choose", "clusters", "pattern", "name",
    "scope", "paths", "add_path", "leave_to_teams",
)  # fmt: skip
_ON_BY_CHOICE = {"lost": "LOST, RECOVERED", "critical": "", "everything": "*"}
_DEFAULT_CHOICE = "critical"
_KEPT_CHOICE = "kept"
"""Stands for an `on` that somebody has written into the saved file."""
_MASK = "••••••••"
_STAND_IN_URL = "https://receiver.invalid/"


@dataclass(frozen=True, slots=True)
class Recognition:
    """What zkdash takes a URL for."""

    type_name: str
    is_webhook: bool
    takes_secret: bool
    warning: str


def recognise(route: AlertConfig) -> Recognition:
    """This may block, because it asks Apprise about some webhooks."""
    url = str(getattr(route.settings, "url", ""))
    is_webhook = route.type == DEFAULT_TYPE
    robot = find_robot(url)
    own_format = find_own_format(url) if is_webhook else None
    return Recognition(
        type_name=name_receiver_type(route),
        is_webhook=is_webhook,
        takes_secret=is_webhook or bool(robot and robot.sign),
        warning=own_format.advice_without_options if own_format else "",
    )


@dataclass(frozen=True, slots=True)
class ReceiverForm:
    """`old_name` is that of the saved receiver that it edits. `problems` are by option; see `Refused`."""

    config: Config = field(repr=False)
    typed: Mapping[str, str] = field(repr=False)
    old_name: str = ""
    recognition: Recognition | None = None
    problems: Problems = field(default_factory=dict)
    has_only_warnings: bool = False

    @classmethod
    def for_new(cls, config: Config) -> ReceiverForm:
        return cls(config, dict.fromkeys(FIELDS, "") | {"send": _DEFAULT_CHOICE, "choose": "all"})

    @classmethod
    def for_saved(cls, config: Config, name: str) -> ReceiverForm:
        section = ALERT_PREFIX + name
        settings = config.saved.sections[section]
        typed = dict.fromkeys(FIELDS, "") | _format_clusters(settings.get("clusters", ""), config)
        typed |= {"name": name, "stamp": stamp_of(config, section), "send": _find_choice(settings.get("on", ""))}
        typed |= {"paths": _format_paths(settings.get("paths", ""))}
        typed |= {"leave_to_teams": "yes" if _is_yes(settings.get("leave_to_teams", "")) else ""}
        return cls(config, typed, name, problems=config.saved.problems.get(section, {}))

    @property
    def old_section(self) -> str:
        return ALERT_PREFIX + self.old_name if self.old_name else ""

    @property
    def _stored(self) -> Settings:
        return self.config.saved.sections.get(self.old_section, {})

    @property
    def url_to_check(self) -> str:
        """The typed URL, or else the stored one, which must never be shown."""
        return self.typed["url"] or self._stored.get("url", "")

    @property
    def masked_url(self) -> str:
        """The stored URL, with no more than its scheme and a web server's host; "" while it's being replaced."""
        url = self._stored.get("url", "")
        if not url or self.typed["url"] or self.typed["action"] == "replace":
            return ""
        if find_url_problem(url) or self.old_section in self.config.saved.problems:
            return _MASK
        return shown_url(url).replace(HIDDEN, _MASK) if url.startswith("http") else f"{url.partition(':')[0]}://{_MASK}"

    @property
    def has_stored_secret(self) -> bool:
        return bool(self._stored.get("secret"))

    @property
    def kept_on(self) -> str:
        """The stored `on`, if it's none of the choices."""
        on = self._stored.get("on", "")
        return on if _find_choice(on) == _KEPT_CHOICE else ""

    @property
    def suggested_name(self) -> str:
        """A name that no receiver has, after the type."""
        type_name = self.recognition.type_name if self.recognition else "receiver"
        base = "-".join(re.findall("[a-z0-9]+", type_name.lower())) or "receiver"
        taken = {ALERT_PREFIX + route.name for route in self.config.alerts} | self.config.saved.sections.keys()
        names = (base if number == 1 else f"{base}-{number}" for number in count(1))
        return next(name for name in names if ALERT_PREFIX + name not in taken)

    @property
    def name(self) -> str:
        return self.typed["name"] or self.old_name or self.suggested_name

    @property
    def is_last_receiver(self) -> bool:
        is_in_use = self.old_section not in self.config.saved.problems
        return is_in_use and [route.name for route in self.config.alerts] == [self.old_name]

    @property
    def is_for_team(self) -> bool:
        """Browsers also send the paths while they are hidden."""
        return self.typed["scope"] != "cluster" and bool(self.typed["scope"] or self.typed["paths"])

    @property
    def may_leave_to_teams(self) -> bool:
        has_teams = any(route.paths for route in self.config.alerts if route.name != self.old_name)
        return has_teams or bool(self.typed["leave_to_teams"] or _is_yes(self._stored.get("leave_to_teams", "")))

    @property
    def paths_problem(self) -> str:
        """What is wrong with the paths that have been typed so far."""
        try:
            if self.is_for_team and self.typed["paths"]:
                self._read_scope()
        except Refused as refusal:
            return refusal.problems["paths"]
        return ""

    def with_added_path(self) -> ReceiverForm:
        """Return the form after the button of an application."""
        lines = [*self.typed["paths"].splitlines(), self.typed["add_path"]]
        return replace(self, typed={**self.typed, "scope": "team", "paths": "\n".join(dict.fromkeys(lines))})

    def to_draft(self) -> Edit:
        """Return an edit with the filters alone, to try before the rest is valid. Raises Refused."""
        settings = {"on": self._read_on(), "clusters": self._read_clusters()}
        with contextlib.suppress(Refused):  # applications are offered before there is a path
            settings |= self._read_scope()
        if self.old_name:
            return Edit(self.old_section, settings, self.old_section, self.typed["stamp"])
        return Edit(ALERT_PREFIX + self.suggested_name, settings | {"url": _STAND_IN_URL})

    def to_edit(self) -> Edit:
        """Raises Refused."""
        return Edit(ALERT_PREFIX + self.name, self._to_settings(), self.old_section, self.typed["stamp"])

    def to_removal(self) -> Edit:
        return Edit(self.old_section, None, self.old_section, self.typed["stamp"])

    def to_text(self) -> str:
        """Return the lines for a configuration file, without secrets. Raises Refused."""
        settings = {"url": "URL", "secret": self._stored.get("secret", ""), **self._to_settings()}
        return section_as_text(ALERT_PREFIX + self.name, settings)

    def _to_settings(self) -> Settings:
        """A secret that is left out keeps its stored value."""
        settings = {key: self.typed[key] for key in ("url", "secret") if self.typed[key]}
        if self.typed["remove_secret"]:
            settings.setdefault("secret", "")
        return settings | {"on": self._read_on(), "clusters": self._read_clusters()} | self._read_scope()

    def _read_scope(self) -> dict[str, str]:
        if not self.is_for_team:
            return {"leave_to_teams": "yes" if self.typed["leave_to_teams"] else ""}
        try:
            paths = _parse_paths(self.typed["paths"])
        except ValueError as error:
            raise Refused({"paths": str(error)}) from None
        if _is_yes(self._stored.get("weekly", "")):
            advice = f"add another receiver for the team, or remove the line with weekly from {self.config.saved.path}"
            raise Refused(
                {"paths": f"this receiver gets the weekly risk report, which is about whole clusters: {advice}"}
            )
        return {"paths": ", ".join(map(write_path, paths))}

    def _read_on(self) -> str:
        choice = self.typed["send"] or _DEFAULT_CHOICE
        if choice == _KEPT_CHOICE:
            return self._stored.get("on", "")
        if choice not in _ON_BY_CHOICE:
            raise Refused({"on": "choose what to send"})
        return _ON_BY_CHOICE[choice]

    def capitalise(self, problem: str) -> str:
        """Keep the spelling of a cluster that it begins with."""
        return capitalise(problem, f"{self.typed['clusters']} {self.typed['pattern']}")

    def _read_clusters(self) -> str:
        """Browsers also send the hidden parts of the picker. An empty one must not stand for all clusters."""
        match self.typed["choose"]:
            case "clusters":
                selector, advice = ", ".join(filter(None, self.typed["clusters"].split(","))), "select a cluster"
            case "pattern":
                selector, advice = self.typed["pattern"], "enter tags or a pattern"
            case "all" | "":
                return ""
            case _:
                selector, advice = "", "select a cluster"
        if not selector:
            raise Refused({"clusters": f"{advice}, or choose All"})
        return selector


def _parse_paths(text: str) -> tuple[str, ...]:
    """Read them like a file, but refuse what a file would take for a path that nobody meant. Raises ValueError."""
    if len(text) > MAX_VALUE_LENGTH:
        raise ValueError(describe_excess(len(text), MAX_VALUE_LENGTH))
    text = "\n".join(text.splitlines())
    for line in grammar.split_lines(text):
        for item in grammar.split_items(line.text, grammar.always_begins_item):
            if not item.text.startswith("/"):
                raise ValueError(
                    f"“{item.text}” doesn't start with a slash. Enter one path per line, such as /kafka, "
                    "and put a path with spaces between backticks"
                )
    paths = parse_granted_paths(text)
    if not paths:
        raise ValueError("enter a path such as /kafka, or choose The whole cluster")
    if "/" in paths:
        raise ValueError("the path / is the whole cluster: enter the team's own paths, or choose The whole cluster")
    return paths


def _format_paths(stored: str) -> str:
    """Return one path per line. Invalid ones stay as they are, so that they can be corrected."""
    try:
        return "\n".join(map(write_path, parse_granted_paths(stored))) or stored
    except ValueError:
        return stored


def write_path(path: str) -> str:
    return grammar.format_list([path], are_patterns=False).replace("$$", "$")  # a form has no variables


def _is_yes(stored: str) -> bool:
    try:
        return values.yes_no(clean_value(stored, Form.WORD)[0])
    except ValueError:
        return False


def _find_choice(on: str) -> str:
    def parse(text: str) -> set[str]:
        return set(values.words(text.upper())) or set(TRIGGERS)

    return next((choice for choice, text in _ON_BY_CHOICE.items() if parse(text) == parse(on)), _KEPT_CHOICE)


def _format_clusters(selector: str, config: Config) -> dict[str, str]:
    """Show checkboxes only if each item has one, so that none is dropped."""
    if selector in ("", "*"):
        return {"choose": "all"}
    names = [name.strip() for name in selector.split(",")]
    if set(names) <= {cluster.name for cluster in config.clusters}:
        return {"choose": "clusters", "clusters": ",".join(names)}
    return {"choose": "pattern", "pattern": selector}
