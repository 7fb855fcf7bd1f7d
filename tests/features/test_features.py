"""Features join through one function each, and zkdash works without those that nothing else needs."""

from __future__ import annotations

import ast
import pkgutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from tests.support.fakes.ensembles import serving
from tests.support.website.routes import ROUTES, feature_of
from tests.support.website.site import running_site
from zkdash import features
from zkdash.common import StartError
from zkdash.features import FEATURES

FOLDER = Path(features.__file__).parent
PAGES = {
    "alerts": "/alerts",
    "api_docs": "/api/openapi.json",
    "charts": "/charts",
    "checks": "/api/v1/clusters/a/checks",
    "clusters": "/clusters/a",
    "forecast": "/next",
    "health": "/readyz",
    "help": "/about",
    "metrics": "/metrics",
    "overview": "/",
    "recorder": "/clusters/a/changes",
    "restart": "/clusters/a/restart",
    "sessions": "/clusters/a/losses",
    "sharing": "/shares",
    "slowness": "/api/v1/clusters/a/slowness",
    "timeline": "/timeline",
    "versions": "/versions",
    "znodes": "/search",
}


@cache
def imported_by(feature: str) -> set[str]:
    trees = [ast.parse(file.read_text()) for file in (FOLDER / feature).glob("*.py")]
    modules = {node.module for tree in trees for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)}
    return {module.split(".")[2] for module in modules if module.startswith("zkdash.features.")}


def with_importers(feature: str) -> set[str]:
    importers = [other for other in FEATURES if other != feature and feature in imported_by(other)]
    return {feature}.union(*map(with_importers, importers))


def test_every_feature_is_listed_once() -> None:
    assert sorted(FEATURES) == sorted(module.name for module in pkgutil.iter_modules(features.__path__))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("feature", "importers"),
    [
        ("sessions", {"restart", "timeline", "alerts", "sharing", "metrics"}),
        ("recorder", {"files", "znodes", "timeline", "alerts", "sharing", "metrics"}),
        ("forecast", {"restart"}),
        ("slowness", {"znodes"}),
        ("restart", set()),
    ],
)
async def test_zkdash_serves_everything_else_without_a_feature(
    tmp_path: Path, feature: str, importers: set[str]
) -> None:
    removed = with_importers(feature)
    assert removed == {feature, *importers}

    async with running_site(tmp_path, "a", features=tuple(name for name in FEATURES if name not in removed)) as site:
        site.platform.ensemble.told(serving("zk1:2181"))
        expected = {(route.method, route.path) for route in ROUTES if feature_of(route) not in removed}
        assert {(route.method, route.path) for route in site.platform.site.routes} == expected
        for owner, page in PAGES.items():
            text = await site.text(page, 404 if owner in removed else 200)
            assert "internal error" not in text.lower() or owner == "api_docs"


async def test_feature_that_needs_a_removed_one_names_it(tmp_path: Path) -> None:
    with pytest.raises(StartError, match="needs the feature versions"):
        async with running_site(tmp_path, features=("forecast",)):
            pass


@pytest.mark.slow
def test_rules_of_all_features_are_read_without_slow_imports() -> None:
    script = "import sys; from zkdash.config.rules import default_rule_settings as rules; print(*rules(), *sys.modules)"
    words = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout.split()
    assert {"slow", "breaks-soon", "sessions-lost"} <= set(words)
    assert not {"sqlalchemy", "jinja2", "zkdash.web", "zkdash.store"} & set(words)
