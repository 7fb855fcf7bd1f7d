"""Read the configurations in tests/data/releases/awkward.toml."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from itertools import combinations
from pathlib import Path
from typing import Any

from tests.release import promises
from tests.support.builders.effects import Effect
from zkdash.config import ConfigError, load

CASES = tomllib.loads((Path(__file__).parents[1] / "data/releases/awkward.toml").read_text(encoding="utf-8"))
BASE = """\
[zookeeper:prod]
servers = zk1:2181
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[grant:all]
users = ada
"""
TAGGED_CLUSTERS = """\
[zookeeper]
tags = region=eu-west
[zookeeper:prod-orders]
servers = zk2:2181
tags = env=prod, team=payments
former_name = dev-orders
[zookeeper:vault]
servers = zk3:2181
tags = env=staging, region=us
"""
SELECTING_SECTIONS = (
    "[grant:limited]\nusers = bob",
    "[grant:denial]\nrole = none\nusers = eve",
    "[view:team]\nsecret = 5b940710cda43849c1dae4533425c0d3",
    "[status:shop]\npublic = yes",
    "[silence:quiet]\nauthor = Ada\nreason = Tests\nwindow = Sun 02:00-04:00 UTC",
)
ALERTING_SECTIONS = ("[alert:a]\nurl = http://hook/", "[rule:lease]\npath = /lease", "[rules:some]\nwatches = 500")
HIDING_OPTION = re.compile(r"(access\[denial\] (paths|users|groups)|masking (paths|fields)) = ")
"""These may come to cover more, so only what they hide is compared."""


def read_case(case: Mapping[str, Any], folder: Path) -> set[str]:
    """Write a configuration into a new folder, and return what this version reads from it. Raises ConfigError."""
    text = BASE + case.get("text", "")
    if "denial" in case:
        text += f"[grant:denial]\nrole = none\n{case['denial']}"
    if "grant" in case:
        text += f"[grant:limited]\n{case['grant']}"
    for key, sections in (("selector", SELECTING_SECTIONS), ("route", ALERTING_SECTIONS)):
        if key in case:
            text += TAGGED_CLUSTERS + "".join(f"{section}\nclusters = {case[key]}\n" for section in sections)

    for name, content in {"zkdash.conf": text, **case.get("files", {})}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"{content}\n", encoding="utf-8")

    config = load([folder / "zkdash.conf"], {"HOME": "/home/ada", **case.get("environ", {})}, [])
    lines = {line for line in promises.of_configuration(config, folder) if not HIDING_OPTION.match(line)}
    return lines | set(list_hidden(case, Effect(config)))


def list_hidden(case, effect):
    """Yield what a case hides, among the clusters and all that its lines could be taken to name."""
    if "selector" in case or "denial" in case:
        clusters = [cluster.name for cluster in effect.config.clusters]
        yield from (f"hides the cluster {name}" for name in clusters if effect.denies("eve", cluster=name))

    text = "\n".join([case.get("denial", ""), *case.get("environ", {}).values()])
    for name in list_pieces(text):
        if name.startswith("/") and effect.denies("ada", path=name):
            yield f"hides the path {name}"
        if effect.denies(name):
            yield f"denies the user {name}"
        if effect.denies("ada", group=name):
            yield f"denies the group {name}"

    for name in list_pieces(case.get("text", "").partition("[masking]")[2]):
        if effect.masks(path=f"/{name.removeprefix('/')}"):
            yield f"masks the path {name}"
        if effect.masks(json.dumps({name: "MARKER"})):
            yield f"masks the field {name}"


def list_pieces(text):
    """Return every run of words and signs in the values of these lines."""
    pieces = set()
    for line in text.splitlines():
        signs = re.findall(r"\w+|.", line.rpartition(" = ")[2])
        pieces.update("".join(signs[start:end]).strip() for start, end in combinations(range(len(signs) + 1), 2))
    return pieces - {""}


def record_cases(folder: Path) -> dict[str, list[str]]:
    """Return the lines of each case that this version accepts, except for those that BASE alone has, too."""
    usual = read_case({}, folder / "base")
    recorded = {}
    for name, case in CASES.items():
        try:
            recorded[name] = sorted(read_case(case, folder / name) - usual)
        except ConfigError:
            continue
    return recorded
