"""The cache of compiled templates: reused while valid, otherwise rebuilt."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import jinja2
import pytest

from zkdash.web.core import rendering
from zkdash.web.core.rendering import CompiledTemplates


@pytest.fixture(autouse=True)
def writes(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    monkeypatch.setattr(rendering, "PACKAGE", tmp_path / "code")
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "words.py").write_text("1")


def rendered(folder: Path, text: str = "{{ 1 + 1 }}") -> tuple[str, list[str]]:
    """Render a template in a new environment. Return the text and the names of the templates that were compiled."""
    env = jinja2.Environment(
        loader=jinja2.DictLoader({"a.html": text}),
        autoescape=True,
        bytecode_cache=CompiledTemplates(folder / "__pycache__"),
    )
    made: list[str] = []
    compile_one = env.compile

    def watched(source: str, name: str | None = None, *rest: object) -> object:
        made.append(str(name))
        return compile_one(source, name, *rest)  # type: ignore[call-overload]  # as it came

    env.compile = watched  # type: ignore[method-assign,assignment]  # to see who calls
    return env.get_template("a.html").render(), made


def test_compiled_template_is_reused_until_its_source_changes(tmp_path: Path) -> None:
    assert rendered(tmp_path) == ("2", ["a.html"])
    assert rendered(tmp_path) == ("2", [])
    assert rendered(tmp_path, "{{ 1 + 2 }}") == ("3", ["a.html"])


def test_changed_code_replaces_the_template_cache(tmp_path: Path) -> None:
    rendered(tmp_path)
    before = [path.name for path in (tmp_path / "__pycache__").iterdir()]
    os.utime(tmp_path / "code" / "words.py", (1, 1))
    assert rendered(tmp_path) == ("2", ["a.html"])
    after = [path.name for path in (tmp_path / "__pycache__").iterdir()]
    assert (len(before), len(after)) == (1, 1)
    assert before != after


@pytest.mark.parametrize("damaged", [b"", b"\0" * 100, "cut"], ids=["empty", "zeros", "cut"])
def test_damaged_template_cache_is_recompiled(tmp_path: Path, damaged: bytes | str) -> None:
    rendered(tmp_path)
    (kept,) = (tmp_path / "__pycache__").rglob("*.cache")
    kept.write_bytes(kept.read_bytes()[:-20] if isinstance(damaged, str) else damaged)
    assert rendered(tmp_path) == ("2", ["a.html"])
    assert rendered(tmp_path) == ("2", [])


def test_templates_compile_without_a_writable_cache(tmp_path: Path) -> None:
    (tmp_path / "__pycache__").write_text("no folder")
    assert rendered(tmp_path) == ("2", ["a.html"])


def test_dont_write_bytecode_disables_the_template_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    assert rendered(tmp_path) == ("2", ["a.html"])
    assert not (tmp_path / "__pycache__").exists()


@pytest.mark.parametrize(("umask", "mode"), [(0o022, 0o644), (0o027, 0o640), (0o077, 0o600), (0, 0o644)])
def test_other_users_may_read_compiled_templates_if_the_umask_allows_it(tmp_path: Path, umask: int, mode: int) -> None:
    previous_umask = os.umask(umask)
    try:
        rendered(tmp_path)
    finally:
        os.umask(previous_umask)

    (compiled,) = (tmp_path / "__pycache__").rglob("*.cache")
    assert compiled.stat().st_mode & 0o777 == mode
