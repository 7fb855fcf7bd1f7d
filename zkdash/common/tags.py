"""Tags of clusters, such as env=prod, and all else by which a cluster can be selected."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

type Tags = tuple[tuple[str, str], ...]
"""Pairs of key and value, in the order in which they were written. No key occurs twice."""

NAME_KEY = "cluster"
"""Stands for a cluster's name in selectors, as in the labels of metrics and alerts. No tag has this key."""
KEY = r"[A-Za-z][A-Za-z0-9_.-]{0,62}"
VALUE = r"[\w./-]{1,63}"
MAX_TAGS = 20


class ClusterIdentity(NamedTuple):
    """What a selector can ask about a cluster. `label` is its display name, or else its name.

    Unless it `is_trusted`, somebody outside the main configuration may have chosen its tags and former names. If it
    `is_saved`, its former names count all the same: whoever wrote them could give it any name.
    """

    name: str
    label: str = ""
    tags: Tags = ()
    former_names: tuple[str, ...] = ()
    is_trusted: bool = True
    is_saved: bool = False

    def list_values(self, key: str) -> list[str]:
        """Return the value of a tag, if it has that; for NAME_KEY, all its names."""
        if key == NAME_KEY:
            return [self.name, *self.former_names]
        return [value for own_key, value in self.tags if own_key == key]

    def list_values_in_any_case(self, key: str) -> list[str]:
        """Return the values of its tags with this key, whether that's written env or Env."""
        return [value for own_key, value in self.tags if own_key.lower() == key.lower()]

    def under_name(self, name: str) -> ClusterIdentity:
        """Return the cluster as if it had only ever had this name."""
        return self._replace(name=name, label=name if self.label == self.name else self.label, former_names=())


def parse_tags(text: str) -> Tags:
    """Parse "env=prod, region=eu", also as in YAML or Prometheus. Raises ValueError with the allowed form."""
    text = re.sub(r"[ \t]*(?:=|:[ \t])[ \t]*", "=", re.sub("[\"'“”„‘’]", "", text.strip("{} \n")))
    tags = []
    for item in filter(None, re.split(r"[\s,;]+", text)):
        key, has_value, value = item.partition("=")
        if not has_value:
            raise ValueError(f"{item} has no value: write tags such as env=prod, team=payments, without spaces in them")
        tags.append((key, value))
    return check_tags(tags)


def check_tags(pairs: Iterable[tuple[str, str]]) -> Tags:
    """Return pairs of key and value as tags. Raises ValueError if they aren't valid together."""
    tags = tuple(dict.fromkeys(pairs))
    if len(tags) > MAX_TAGS:
        raise ValueError(f"write at most {MAX_TAGS} tags")

    key_by_label: dict[str, str] = {}
    for key, value in tags:
        check_key(key)
        if not re.fullmatch(VALUE, value):
            raise ValueError(f"write the value of {key} with 1 to 63 letters, digits, -, _, . and /")
        if other_key := key_by_label.get(to_label_name(key)):
            repeated = key if other_key == key else f"{key}, or {other_key},"
            raise ValueError(f"{repeated} is set twice: a tag has one value")
        key_by_label[to_label_name(key)] = key
    return tags


def check_key(key: str) -> str:
    """Return the key of a tag. Raises ValueError if it's invalid."""
    if not re.fullmatch(KEY, key):
        raise ValueError("write a tag's key with a letter first, then up to 62 letters (a to z), digits, -, _ and .")
    if key == NAME_KEY:
        raise ValueError(f"{NAME_KEY} stands for the cluster's name: choose another key")
    return key


def to_label_name(key: str) -> str:
    """Return a tag's key as Prometheus and Alertmanager accept it: cost_center for cost-center."""
    return re.sub("[.-]", "_", key)


def format_tags(tags: Tags) -> str:
    return ", ".join(f"{key}={value}" for key, value in tags)
