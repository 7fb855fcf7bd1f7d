"""Find out what a test starts before it runs, by following the names in its code through the helpers that it uses."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from functools import cache
from types import CodeType

import pytest

NAMES_BY_MARKER = {
    "site": {"running_site", "Platform"},
    "process": {
        *("subprocess", "Popen", "create_subprocess_exec", "create_subprocess_shell", "multiprocessing", "fork"),
        *("spawn", "run_limited", "run_in_worker"),  # of zkdash
    },
}
FOLLOWED_PACKAGES = ("tests.", "bench.", "docs.", "zkdash.demo.servers")
"""The rest of zkdash isn't followed: most of its commands could start something, and few calls do."""


def find_what_test_starts(item: pytest.Function) -> set[str]:
    """Return the markers for what a test, its parameters or its fixtures may start."""
    used = [item.function]
    if hasattr(item, "callspec"):
        used += item.callspec.params.values()
    for definitions in item._fixtureinfo.name2fixturedefs.values():
        used += [definition.func for definition in definitions]
    return set().union(*map(find_what_helper_starts, filter(is_helper, used)))


@cache
def find_what_helper_starts(first: object) -> set[str]:
    names: set[str] = set()
    seen = {first}
    waiting = [first]
    while waiting:
        helper = waiting.pop()
        if inspect.isfunction(helper):
            names |= list_names(helper.__code__)
        new_helpers = list_used_helpers(helper) - seen
        seen |= new_helpers
        waiting += new_helpers
    return {marker for marker, starters in NAMES_BY_MARKER.items() if names & starters}


def is_helper(value: object) -> bool:
    is_code = inspect.isfunction(value) or inspect.isclass(value) or isinstance(value, staticmethod | classmethod)
    is_cached = callable(value) and hasattr(type(value), "cache_info")
    return (is_code or is_cached) and str(getattr(value, "__module__", "")).startswith(FOLLOWED_PACKAGES)


@cache
def list_used_helpers(helper: object) -> set[object]:
    return set(filter(is_helper, list_used_values(helper)))


def list_used_values(helper: object) -> Iterator[object]:
    """Yield the members of a class, the function behind a decorator, or the globals that a function names."""
    if inspect.isclass(helper):
        yield from helper.__bases__
        yield from vars(helper).values()
    elif hasattr(helper, "hypothesis"):
        yield helper.hypothesis.inner_test
    elif hasattr(helper, "__wrapped__"):
        yield helper.__wrapped__
    else:
        names = list_names(helper.__code__)
        for value in map(helper.__globals__.get, names):
            if inspect.ismodule(value):
                yield from map(vars(value).get, names)
            else:
                yield value


@cache
def list_names(code: CodeType) -> set[str]:
    """Return the globals and attributes that some code names, with those of the functions within it."""
    return set(code.co_names).union(*map(list_names, filter(inspect.iscode, code.co_consts)))
