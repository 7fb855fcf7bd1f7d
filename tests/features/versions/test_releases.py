"""The data about ZooKeeper's releases."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import date
from pathlib import Path

import pytest

from tests import matrix
from tests.matrix import VERSIONS, pom_of
from tests.releases import updated
from zkdash.common import StartError
from zkdash.features.versions.releases import SHIPPED, load_releases


@pytest.mark.parametrize(
    ("version", "upgrade", "has", "has_not"),
    [
        ("3.10.0", "", set(), {"CVE-2026-100252"}),
        ("3.9.7", "", set(), {"CVE-2026-100252"}),
        ("3.9.6", "3.9.7", {"CVE-2026-100252"}, {"CVE-2026-79993"}),
        ("3.8.8", "", set(), {"CVE-2026-100252"}),
        ("3.8.4", "3.8.8", {"CVE-2026-24281"}, {"CVE-2024-23944"}),
        ("3.7.2", "3.8.8", {"CVE-2024-23944"}, {"CVE-2023-44981"}),
        (
            "3.4.13",
            "3.4.14, then 3.5.10, then 3.6.4, then 3.7.2, then 3.8.8",
            {"CVE-2019-0201", "CVE-2023-44981"},
            {"CVE-2018-8012"},
        ),
        ("3.5.4-beta", "3.5.10, then 3.6.4, then 3.7.2, then 3.8.8", {"CVE-2019-0201"}, {"CVE-2018-8012"}),
    ],
)
def test_a_version_has_its_vulnerabilities_and_a_release_to_upgrade_to(
    version: str, upgrade: str, has: set[str], has_not: set[str]
) -> None:
    status = load_releases().get_status(version)
    ids = {one.id for one in status.vulnerabilities}
    assert status.upgrade == upgrade
    assert has <= ids
    assert not has_not & ids


def test_upgrade_to_a_branch_that_needs_a_newer_java_says_so() -> None:
    releases = load_releases()
    ended = replace(releases.branches["3.9"], ended=date(2030, 1, 1))
    later = replace(releases, branches={**releases.branches, "3.9": ended})
    assert later.get_status("3.9.6").upgrade == "3.9.7, then 3.10.0 (needs Java 17)"


def test_flaw_is_fixed_by_a_patch_release_if_there_is_one() -> None:
    status = load_releases().get_status("3.7.0")
    fixed = {flaw.id: status.find_first_fixed(flaw) for flaw in status.vulnerabilities}
    assert (fixed["CVE-2023-44981"], fixed["CVE-2024-23944"]) == ("3.7.2", "3.8.8")


@pytest.mark.parametrize("version", ["3.5.10", "3.6.3", "3.6.4", "3.7.2", "3.8.4", "3.9.1"])
def test_transactions_can_be_lost_while_catching_up_in_all_branches_since_3_5(version: str) -> None:
    assert "ZOOKEEPER-4785" in {flaw.id for flaw in load_releases().get_status(version).data_loss}


@pytest.mark.parametrize("version", ["", "24.8.5", "3.99.0", "v3.9.1", "3.9"])
def test_unknown_version_has_no_release_information(version: str) -> None:
    status = load_releases().get_status(version)
    assert (status.branch, status.vulnerabilities, status.upgrade) == (None, (), "")


def test_a_newer_table_can_be_read_from_a_file(tmp_path: Path) -> None:
    told = json.loads(SHIPPED.read_text())
    told["branches"]["3.9"]["latest"] = "3.9.12"
    (tmp_path / "releases.json").write_text(json.dumps(told))
    assert load_releases(tmp_path / "releases.json").get_status("3.9.7").upgrade == "3.9.12"


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"as_of": "yesterday"}', "\udc80"])
def test_an_invalid_table_is_named(tmp_path: Path, text: str) -> None:
    (tmp_path / "releases.json").write_bytes(text.encode("utf-8", "surrogateescape"))
    with pytest.raises(StartError, match=r"releases.json isn't a table of releases: .* \(\[web\] releases\)"):
        load_releases(tmp_path / "releases.json")
    with pytest.raises(StartError, match="can't read"):
        load_releases(tmp_path / "none.json")


def test_new_releases_are_taken_from_the_metadata_of_maven() -> None:
    table = {
        "as_of": "2026-01-01",
        "branches": {
            "3.9": {"latest": "3.9.7", "ended": None},
            "3.8": {"latest": "3.8.8", "ended": None},
            "3.4": {"latest": "3.4.13", "ended": "2020-06-01"},
        },
    }
    found = ("3.3.6", "3.4.14", "3.5.4-beta", "3.8.7", "3.9.10", "3.9.9", "3.11.0-alpha", "3.10.0")
    after = updated(table, "".join(f"<version>{version}</version>" for version in found))
    assert list(after["branches"].items()) == [
        ("3.10", {"latest": "3.10.0", "ended": None}),
        ("3.9", {"latest": "3.9.10", "ended": None}),
        ("3.8", {"latest": "3.8.8", "ended": None}),
        ("3.4", {"latest": "3.4.14", "ended": "2020-06-01"}),
    ]
    with pytest.raises(ValueError, match="no releases"):
        updated(table, "<html>Please sign in</html>")


def test_the_matrix_includes_every_branch_with_the_jetty_of_its_admin_server() -> None:
    assert {version.rpartition(".")[0] for version in VERSIONS} == load_releases().branches.keys()
    assert "jetty-servlet" in pom_of("3.9.3")
    assert "<artifactId>jetty-ee10-servlet</artifactId><version>12." in pom_of("3.10.0")


def test_the_matrix_fails_if_it_runs_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matrix, "fetch", lambda _version: matrix.FOLDER)
    for maven, passed_count, exit_code in (("mvn", 1, 0), ("mvn", 0, 1), ("mvn", None, 1), (None, 1, 1)):
        monkeypatch.setattr("shutil.which", lambda _name, found=maven: found)
        monkeypatch.setattr(matrix, "count_passed", lambda *_, count=passed_count: count)
        assert matrix.main(["3.9.3"]) == exit_code
