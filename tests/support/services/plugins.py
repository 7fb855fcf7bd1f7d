"""A plugin in the test's own process."""

from __future__ import annotations

import contextlib
import sys

from zkdash.apps.application import application_types
from zkdash.common.plugins import _has_added_plugins, load_plugins
from zkdash.config.alerts import notifier_types


@contextlib.contextmanager
def installed_plugin(directory, kind, entry_point, source):
    """Install the distribution own-plugin 2.0, with the module own_plugin and an entry point "NAME = own_plugin"."""
    (directory / "own_plugin.py").write_text(source)
    metadata = directory / "own_plugin-2.0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: own-plugin\nVersion: 2.0\n")
    (metadata / "entry_points.txt").write_text(f"[{kind.entry_point_group}]\n{entry_point}\n")

    sys.path.insert(0, str(directory))
    forget_plugins()
    try:
        yield
    finally:
        sys.path.remove(str(directory))
        sys.modules.pop("own_plugin", None)
        forget_plugins()


def forget_plugins():
    for cached in (load_plugins, _has_added_plugins, notifier_types, application_types):
        cached.cache_clear()
