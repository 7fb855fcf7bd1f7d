"""The registry of plugins. tests/integration/test_plugins.py installs a real one."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.support.processes.forked import REPO
from tests.support.services.plugins import installed_plugin
from zkdash import config
from zkdash.alerts import notifiers
from zkdash.common import plugins
from zkdash.common.plugins import APPLICATIONS, NOTIFIERS

NOTIFIER = (
    "from zkdash.config.alerts import NotifierType\nKIND = NotifierType({name!r}, '', (), lambda _reader: None)\n"
)


@pytest.mark.parametrize("target", ["own_plugin", "own_plugin:KIND"])
def test_entry_point_names_a_module_or_its_value(tmp_path, target):
    with installed_plugin(tmp_path, NOTIFIERS, f"pigeon = {target}", NOTIFIER.format(name="pigeon")):
        assert plugins.get_loaded(NOTIFIERS)["pigeon"].name == "pigeon"


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "source", "error"),
    [
        ("pigeon", "\nimport no_such_module", r"ModuleNotFoundError: .* \(own_plugin.py, line 2\)"),
        ("pigeon", "def", r"SyntaxError: .* \(own_plugin.py, line 1\)"),
        ("pigeon", "raise SystemExit('no licence')", "SystemExit: no licence.*"),
        ("pigeon", "", "own_plugin has no KIND"),
        ("pigeon", "KIND = 1", "its KIND isn't an instance of NotifierType"),
        ("pigeon", NOTIFIER.format(name="dove"), "its entry point must be called dove"),
        ("webhook", NOTIFIER.format(name="webhook"), r"its name is already used by .*/webhook\.py"),
    ],
)
def test_plugin_that_cannot_be_loaded_fails_alone_and_says_why(tmp_path, name, source, error):
    built_in = dict(plugins.get_loaded(NOTIFIERS))

    with installed_plugin(tmp_path, NOTIFIERS, f"{name} = own_plugin", source):
        (failed,) = plugins.list_failed_plugins()
        assert (failed.name, failed.source) == (name, "own-plugin 2.0")
        assert re.fullmatch(error, failed.error)
        assert plugins.get_loaded(NOTIFIERS) == built_in


@pytest.mark.parametrize(
    ("kind", "group"),
    [(NOTIFIERS, "zkdash.notifier"), (NOTIFIERS, "zkdahs.notifiers"), (APPLICATIONS, "zkdash.apps")],
)
def test_plugin_in_a_misspelt_group_fails_and_names_the_right_one(tmp_path, kind, group):
    with installed_plugin(tmp_path, replace(kind, entry_point_group=group), "pigeon = own_plugin", ""):
        (failed,) = plugins.list_failed_plugins()

    assert failed.error == f"its entry point group {group} is unknown (did you mean {kind.entry_point_group}?)"


def test_plugin_of_another_program_is_ignored(tmp_path):
    with installed_plugin(tmp_path, replace(NOTIFIERS, entry_point_group="other.notifiers"), "pigeon = own_plugin", ""):
        assert plugins.list_added_plugins() == []


def test_module_that_was_copied_into_zkdash_fails_with_its_file(tmp_path, monkeypatch):
    (tmp_path / "dove.py").write_text("from zkdash.alerts import no_such_name\n")
    monkeypatch.setattr(notifiers, "__path__", [*notifiers.__path__, str(tmp_path)])

    with installed_plugin(tmp_path, NOTIFIERS, "", ""):
        (failed,) = plugins.list_failed_plugins()
        assert failed.describe_failure().startswith(f"the notifier dove ({tmp_path}/dove.py) can't be loaded: Import")


def test_syntax_error_in_a_template_is_found_when_its_plugin_is_loaded(tmp_path):
    (tmp_path / "own_plugin.toml").write_text('title = "Own"\nforms = []\n[meanings]\n')
    (tmp_path / "own_plugin.html").write_text("\n{% if %}")
    source = "from zkdash.apps.application import application_type\nAPPLICATION = application_type(__file__, print)\n"

    with installed_plugin(tmp_path, APPLICATIONS, "own_plugin = own_plugin", source):
        (failed,) = plugins.list_failed_plugins()
        assert "own_plugin.html, line 2" in failed.error


def test_configuration_may_use_an_application_whose_entry_point_has_the_wrong_name(tmp_path):
    (tmp_path / "own_plugin.toml").write_text('title = "Own"\nforms = []\n[meanings]\n')
    (tmp_path / "own_plugin.html").write_text("")
    source = "from zkdash.apps.application import application_type\nAPPLICATION = application_type(__file__, print)\n"
    (tmp_path / "zkdash.conf").write_text("[zookeeper:a]\nservers = zk1\napp = own_plugin:/own\n")

    with installed_plugin(tmp_path, APPLICATIONS, "other = own_plugin", source):
        assert plugins.list_unavailable_names(APPLICATIONS) == ["other", "own_plugin"]
        assert len(config.load([tmp_path / "zkdash.conf"], {"HOME": str(tmp_path)}).clusters) == 1


def test_all_of_zkdashs_own_modules_are_listed_as_built_in():
    assert plugins.list_added_plugins() == [], "add the module to zkdash/common/plugins.toml"


def test_configuration_imports_nothing_by_name():
    by_name = re.compile("import_module|resolve_name|__import__")
    assert [file.name for file in (REPO / "zkdash/config").glob("*.py") if by_name.search(file.read_text())] == []
