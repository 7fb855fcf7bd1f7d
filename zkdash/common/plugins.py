"""The registry of notifiers, applications and rules, and the only module that finds code in the layers above it.

The configuration needs their names and options, but the public `config.load` has no argument for them.

A notifier or an application is a module of one of zkdash's packages, or of another distribution with an entry point.
One that can't be loaded is kept with its error, and doesn't affect the others.
"""

from __future__ import annotations

import importlib
import pkgutil
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import cache, partial
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from types import ModuleType
from typing import Any

from zkdash.common import StartError
from zkdash.common.files import read_toml


@dataclass(frozen=True, slots=True)
class PluginKind:
    """What a plugin adds. Its module's `attribute` is an instance of the class `class_name`, which has a `name`."""

    noun: str
    entry_point_group: str
    package: str
    attribute: str
    class_name: str


NOTIFIERS = PluginKind(
    noun="notifier",
    entry_point_group="zkdash.notifiers",
    package="zkdash.alerts.notifiers",
    attribute="KIND",
    class_name="zkdash.config.alerts:NotifierType",
)
APPLICATIONS = PluginKind(
    noun="application",
    entry_point_group="zkdash.applications",
    package="zkdash.apps.systems",
    attribute="APPLICATION",
    class_name="zkdash.apps.application:ApplicationType",
)
_BUILT_IN_MODULES = read_toml(__file__, "plugins.toml")
_RULE_OPTIONS = "zkdash.rules.catalog:rule_options"


@dataclass(frozen=True, slots=True)
class Plugin:
    """A notifier or an application. `source` is its distribution with the version, or its file in zkdash's package.

    `value` is None if it can't be loaded, and `error` says why. `other_name` is the name in its module, if that isn't
    the name of its entry point.
    """

    kind: PluginKind
    name: str
    source: str
    is_built_in: bool = False
    value: Any = None
    error: str = ""
    other_name: str = ""

    def describe_failure(self) -> str:
        return f"the {self.kind.noun} {self.name} ({self.source}) can't be loaded: {self.error}"


def get_loaded(kind: PluginKind) -> Mapping[str, Any]:
    """Return the values of the plugins that work, by name."""
    return {plugin.name: plugin.value for plugin in load_plugins(kind) if not plugin.error}


def list_unavailable_names(kind: PluginKind) -> list[str]:
    """Return the names of failed plugins, unless a working one has the same. A configuration may still use them."""
    names = {name for plugin in load_plugins(kind) for name in (plugin.name, plugin.other_name) if name}
    return sorted(names - get_loaded(kind).keys())


def list_added_plugins() -> list[Plugin]:
    """Return the plugins that aren't built in. If there are none, this imports nothing."""
    added = []
    for kind in (NOTIFIERS, APPLICATIONS):
        if _has_added_plugins(kind):
            added += [plugin for plugin in load_plugins(kind) if not plugin.is_built_in]
    return added


@cache
def _has_added_plugins(kind: PluginKind) -> bool:
    has_copied_module = any(not _is_built_in(kind, module) for module in _list_modules(kind))
    return has_copied_module or bool(_find_entry_points(kind))


def _find_entry_points(kind: PluginKind) -> list[EntryPoint]:
    """Return the entry points in a kind's group, and in groups whose names look like a misspelling of it."""
    installed = entry_points()
    groups = [group for group in installed.groups if _guess_group(group) == kind.entry_point_group]
    return [entry_point for group in groups for entry_point in installed.select(group=group)]


def _guess_group(group: str) -> str:
    """Return the one of zkdash's groups that is or resembles `group`; "" if none does."""
    known_groups = [NOTIFIERS.entry_point_group, APPLICATIONS.entry_point_group]
    min_similarity = 0.0 if group.startswith("zkdash.") else 0.9  # others mostly belong to other programs
    return next(iter(get_close_matches(group.lower(), known_groups, cutoff=min_similarity)), "")


def _list_modules(kind: PluginKind) -> Iterator[pkgutil.ModuleInfo]:
    return pkgutil.iter_modules(importlib.import_module(kind.package).__path__)


def _is_built_in(kind: PluginKind, module: pkgutil.ModuleInfo) -> bool:
    return module.name in _BUILT_IN_MODULES[kind.package]


def list_failed_plugins() -> list[Plugin]:
    return [plugin for plugin in list_added_plugins() if plugin.error]


def load_rule_options() -> tuple[Any, ...]:
    """Return a RuleOption for each rule. Rules are declared beside what they judge."""
    return tuple(pkgutil.resolve_name(_RULE_OPTIONS)())


@cache
def load_plugins(kind: PluginKind) -> tuple[Plugin, ...]:
    """Import all plugins of a kind. Of two with the same name, the second fails; zkdash's own come first.

    Raises StartError if one of those can't be loaded.
    """
    plugins = []
    source_by_name: dict[str, str] = {}
    for plugin in (*_load_from_package(kind), *_load_from_entry_points(kind)):
        if not plugin.error and plugin.name in source_by_name:
            plugin = replace(plugin, value=None, error=f"its name is already used by {source_by_name[plugin.name]}")
        if not plugin.error:
            source_by_name[plugin.name] = plugin.source
        plugins.append(plugin)
    return tuple(plugins)


def _load_from_package(kind: PluginKind) -> Iterator[Plugin]:
    for module in sorted(_list_modules(kind), key=lambda module: not _is_built_in(kind, module)):
        file = f"{getattr(module.module_finder, 'path', '')}/{module.name}.py"
        unloaded = Plugin(kind, module.name, source=file, is_built_in=_is_built_in(kind, module))
        plugin = _load(unloaded, partial(importlib.import_module, f"{kind.package}.{module.name}"))
        if plugin.error and plugin.is_built_in:
            raise StartError(f"{plugin.describe_failure()}. Reinstall zkdash")
        if plugin.error:
            yield plugin
        elif plugin.value is not None:  # other modules help these
            yield replace(plugin, name=plugin.value.name)


def _load_from_entry_points(kind: PluginKind) -> Iterator[Plugin]:
    for entry_point in sorted(_find_entry_points(kind), key=lambda entry: (entry.name, entry.value)):
        distribution = entry_point.dist
        source = f"{distribution.name} {distribution.version}" if distribution else entry_point.value
        if entry_point.group != kind.entry_point_group:
            error = f"its entry point group {entry_point.group} is unknown (did you mean {kind.entry_point_group}?)"
            yield Plugin(kind, entry_point.name, source=source, error=error)
            continue

        plugin = _load(Plugin(kind, entry_point.name, source=source), entry_point.load)
        if plugin.error:
            yield plugin
        elif plugin.value is None:
            yield replace(plugin, error=f"{entry_point.value} has no {kind.attribute}")
        elif plugin.value.name != entry_point.name:
            name = plugin.value.name
            yield replace(plugin, value=None, error=f"its entry point must be called {name}", other_name=name)
        else:
            yield plugin


def _load(plugin: Plugin, load: Callable[[], object]) -> Plugin:
    """Return the plugin with its value or its error. It has neither if its module lacks the attribute."""
    try:
        loaded = load()
    except (Exception, SystemExit) as error:  # somebody's own module may do anything
        return replace(plugin, error=_describe_error(error))

    kind = plugin.kind
    value = getattr(loaded, kind.attribute, None) if isinstance(loaded, ModuleType) else loaded
    expected_class = pkgutil.resolve_name(kind.class_name)
    if value is not None and not isinstance(value, expected_class):
        return replace(plugin, error=f"its {kind.attribute} isn't an instance of {expected_class.__name__}")
    return replace(plugin, value=value)


def describe_crash(error: BaseException) -> str:
    """Return an error's class and where it was raised, without its text, which may contain a secret."""
    frame = traceback.extract_tb(error.__traceback__)[-1]
    return f"{type(error).__name__} in {Path(frame.filename).name}, line {frame.lineno}"


def _describe_error(error: BaseException) -> str:
    """Return the error with the last line of a module that led to it: "NameError: … (sms.py, line 3)"."""
    text = f"{type(error).__name__}: {error}"
    module_frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.name == "<module>"]
    if not module_frames or isinstance(error, SyntaxError):  # which names its line itself
        return text
    return f"{text} ({Path(module_frames[-1].filename).name}, line {module_frames[-1].lineno})"
