"""zkdash: one browser page for many Apache ZooKeeper clusters."""

from pathlib import Path

RELEASE = "2.1.0.dev0"
"""The next release, or this one. The build replaces .dev0 with the time of the commit; see hatch_build.py."""
_built = Path(__file__).with_name("version.txt")
__version__ = _built.read_text(encoding="ascii") if _built.exists() else RELEASE
