"""Read the configurations in tests/data/releases/awkward.toml."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.release import promises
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


def read_case(case: Mapping[str, Any], folder: Path) -> dict[str, str]:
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
    return dict(promises.of_configuration(config, folder))


def record_cases(folder: Path) -> dict[str, dict[str, str]]:
    """Return the values of each case that this version accepts, except for those that BASE alone has, too."""
    usual = read_case({}, folder / "base")
    recorded = {}
    for name, case in CASES.items():
        try:
            values = read_case(case, folder / name)
        except ConfigError:
            continue
        recorded[name] = {field: value for field, value in values.items() if usual.get(field) != value}
    return recorded
