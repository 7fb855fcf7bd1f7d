"""What was written for the last release works with this version.

`python -m tests.release.record` has saved what that release promised in tests/data/releases. `changes.toml` there lists
what differs on purpose.
"""

from __future__ import annotations

import json
import lzma
import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.release import awkward, promises
from tests.release.record import RELEASES, ROOT, interface, unpack, values_of, versions
from tests.support.website.routes import api_document
from zkdash.config.ini import ConfigError

LAST = RELEASES / versions()[-1]
CHANGES = tomllib.loads((RELEASES / "changes.toml").read_text())
ADVICE = "Keep what people rely on, or add it with its reason to tests/data/releases/changes.toml."

pytestmark = pytest.mark.slow


def recorded(name):
    return json.loads(lzma.decompress((LAST / f"{name}.json.xz").read_bytes()))


def check(kind: str, differences: Iterable[str]) -> None:
    """Fail for each difference that changes.toml doesn't list, and for each entry there that is no longer needed."""
    patterns = {change["difference"]: 0 for change in CHANGES.get(kind, ())}
    unexpected = []
    for difference in dict.fromkeys(differences):
        matching = [pattern for pattern in patterns if re.search(pattern, difference)]
        for pattern in matching:
            patterns[pattern] += 1
        if not matching:
            unexpected.append(difference)
    if unexpected:
        pytest.fail(
            "\n".join([f"{len(unexpected)} differences from {LAST.name}. {ADVICE}", *unexpected[:30]]), pytrace=False
        )
    assert [pattern for pattern, used in patterns.items() if not used] == [], "remove these from changes.toml"


def test_api_keeps_operations_parameters_fields_and_values() -> None:
    before, now = recorded("openapi"), api_document()
    gone = set(promises.of_api(before)) - set(promises.of_api(now))
    known = set(promises.of_api(before))
    demanded = {
        line
        for line in set(promises.demands(now)) - set(promises.demands(before))
        if line.partition(" requires ")[0] in known
    }
    check("api", [*(f"gone: {line}" for line in sorted(gone)), *(f"new: {line}" for line in sorted(demanded))])


def test_webhooks_keep_fields_and_values() -> None:
    before = recorded("message")
    now = json.loads((ROOT / "docs/schemas/message.json").read_text())
    gone = set(promises.of_schema(before, before, "")) - set(promises.of_schema(now, now, ""))
    check("webhook", sorted(gone))


@pytest.mark.gate
async def test_commands_metrics_urls_and_names_are_kept(tmp_path: Path) -> None:
    released = (LAST / "interface.txt").read_text().splitlines()
    urls = [line.removeprefix("url ") for line in released if line.startswith("url ")]

    check("interface", sorted(set(released) - await interface(tmp_path, urls)))


def test_options_keep_their_names_and_defaults() -> None:
    now = set(promises.of_reference((ROOT / "etc/zkdash.conf").read_text()))
    before = promises.of_reference((LAST / "zkdash.conf").read_text())
    check("options", [line for line in before if line not in now])


@pytest.mark.gate
def test_configurations_mean_the_same(tmp_path: Path) -> None:
    unpack(LAST / "configurations.tar.xz", tmp_path)

    def read(name):
        return values_of(tmp_path / "configurations" / name, tmp_path)

    check("configuration", list_lost_values(recorded("values"), read))


@pytest.mark.gate
def test_awkward_configurations_mean_the_same_and_hide_no_less(tmp_path: Path) -> None:
    def read(name):
        return awkward.read_case(awkward.CASES[name], tmp_path / name)

    check("awkward", list_lost_values(recorded("awkward"), read))


def list_lost_values(lines_by_case, read):
    for name, before in lines_by_case.items():
        try:
            now = read(name)
        except ConfigError as error:
            yield f"{name} is refused: {error}"
        else:
            yield from (f"{name} lacks: {line}" for line in before if line not in now)
