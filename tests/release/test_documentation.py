"""The documentation: every link works, and the generated tables are current."""

from __future__ import annotations

import inspect
import re
import sqlite3
from contextlib import closing
from importlib import import_module
from pathlib import Path

import pytest

from docs.manual import reference
from docs.pictures.scene import LABELS, make_history
from tests.release.promises import list_public_names
from tests.support.advice import MANUAL
from zkdash.demo.measuring import Measurement
from zkdash.features.help.manual import load_manual_parts

ROOT = Path(__file__).parents[2]
PAGES = (
    *ROOT.glob("*.md"),
    *(ROOT / "docs").rglob("*.md"),
    ROOT / "tests/ensemble/decision_table.md",
    ROOT / "bench/results.md",
)


def anchors(page: Path) -> set[str]:
    """Return the anchors of a page's headings, as GitHub makes them."""
    text = re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)
    return {
        re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
        for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE)
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_to_a_file_and_its_heading(page: Path) -> None:
    broken = []
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        if link.startswith(("http://", "https://", "/")):
            continue
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(link)
    assert broken == []


def test_manual_does_not_link_to_the_changelog() -> None:
    """/help doesn't serve it, and its anchors, such as #security, lead elsewhere after each release."""
    assert [page.name for page in MANUAL if re.search(r"\]\([^)]*CHANGELOG\.md", page.read_text())] == []


@pytest.mark.parametrize("page", reference.GENERATORS, ids=lambda page: page.stem)
def test_generated_tables_are_current(page: Path) -> None:
    assert page.read_text() == reference.generate_page(page), "run make fmt"


def test_contents_list_every_page_once_with_its_title() -> None:
    for_contributors = {*ROOT.glob("docs/contributing/*.md"), *ROOT.glob("docs/decisions/*.md")}
    assert set(MANUAL) == set(ROOT.glob("docs/**/*.md")) - for_contributors - {ROOT / "docs/README.md"}
    assert len({page.stem for page in MANUAL}) == len(MANUAL), "the name of a file is its URL, so it must be unique"

    titles = [f"# {entry.title}" for part in load_manual_parts() for entry in part.entries]
    assert titles == [page.read_text().partition("\n")[0] for page in MANUAL]


@pytest.mark.gate
def test_pages_that_code_and_configuration_name_exist() -> None:
    suffixes = (".py", ".toml", ".conf", ".yaml", ".yml", ".html", ".js")
    folders = ("zkdash", "etc", "templates", "static/js", "bench")
    files = [file for folder in folders for file in (ROOT / folder).rglob("*") if file.suffix in suffixes]

    named = {page for file in files for page in re.findall(r"\bdocs/[\w/-]+\.md", file.read_text())}
    assert len(named) > 10
    assert [page for page in named if not (ROOT / page).is_file()] == []


async def test_the_pictures_have_a_history(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/zkdash.sqlite"
    await make_history(url, {"hbase": {"zk1:2181": Measurement("leader", metrics={}, growth={})}})
    with closing(sqlite3.connect(tmp_path / "zkdash.sqlite")) as database:
        recorded = {name for (name,) in database.execute("SELECT DISTINCT cluster FROM events")}
    assert recorded == {*LABELS}


def test_public_messages_are_published() -> None:
    source = "".join(file.read_text() for file in (ROOT / "zkdash").rglob("*.py"))
    topics = set(re.findall(r'= Topic\("(.+!)"\)', source))
    listed = set(re.findall(r"`([A-Z]\w+\.[\w/]+!)`", (ROOT / "docs/reference/extending.md").read_text()))
    assert len(listed) > 20
    assert listed <= topics


def test_messages_are_only_named_in_their_topics() -> None:
    for file in (ROOT / "zkdash").rglob("*.py"):
        assert not re.findall(r'(?<!Topic\()"[A-Z]\w+\.[\w/]+!"', file.read_text()), file


def list_members(owner: object) -> set[str]:
    """Return the names in a module or class, including the attributes that methods of zkdash's classes assign."""
    members = set(dir(owner))
    for base in getattr(owner, "__mro__", ()):
        if base.__module__.startswith("zkdash."):
            members.update(vars(base), inspect.get_annotations(base))
            members.update(re.findall(r"self\.(\w+)(?:: .+)? = ", inspect.getsource(base)))
    return members


def test_public_names_have_their_members() -> None:
    for (module, name), members in list_public_names().items():
        assert set(members) <= list_members(getattr(import_module(module), name)), f"{module}.{name}"


def test_plugins_import_only_public_names() -> None:
    public = list_public_names()
    files = [*ROOT.glob("tests/data/releases/*/extensions/**/*.py"), *ROOT.glob("docs/examples/**/*.py")]
    for file in files:
        for module, names in re.findall(r"^from (zkdash\S*) import (.*)$", file.read_text(), re.MULTILINE):
            assert {(module, name) for name in names.split(", ")} <= public.keys(), file
