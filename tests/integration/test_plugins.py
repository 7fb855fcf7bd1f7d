"""The example of docs/guides/plugins.md, installed with pip; and what happens when it breaks."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S
from tests.support.fakes.webhook import HookSink
from tests.support.processes.forked import REPO
from tests.support.until import block_until
from tests.support.website.html import Page
from zkdash.demo import python_environment

GONE = "ImportError: cannot import name 'a_name_that_is_gone'"


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    target = tmp_path_factory.mktemp("site-packages")
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-build-isolation", "--no-compile"]
    subprocess.run([*pip, "--target", target, REPO / "docs/examples/zkdash-shop"], check=True)
    return target


@pytest.fixture
def packages(installed, tmp_path):
    return shutil.copytree(installed, tmp_path / "site-packages")


@pytest.fixture
def environment(packages):
    """With a variable of Python's, zkdash is started anew, and so looks for plugins itself."""
    return {"PYTHONPATH": f"{packages}:{REPO}", "PYTHONUTF8": "1"}


def break_plugins(packages):
    for module in ("shop.py", "logfile.py"):
        (packages / "zkdash_shop" / module).write_text("from zkdash.apps.model import a_name_that_is_gone\n")


def check(dash, environment):
    command = [sys.executable, "-m", "zkdash", "check", "-c", dash.config_file]
    return subprocess.run(command, env=python_environment(**environment), capture_output=True, text=True, check=False)


def read_page(dash, path):
    """Return a page's words, with a space between cells."""
    return " ".join(Page(dash.get(path).text.replace("</t", " </t")).text.split())


@pytest.mark.gate
def test_installed_notifier_sends_and_installed_application_is_shown(zkdash, environment, tree, link, tmp_path):
    tree.make("/shop/prices")
    tree.make("/shop/tills/north", b'{"port": 7001}')
    alerts = tmp_path / "alerts"
    config = (
        f"[zookeeper:prod]\nservers = {link.address}{tree.root}\nsession_timeout = {SESSION_TIMEOUT_S}\n"
        f"[alert:file]\ntype = logfile\nfile = {alerts}\n"
    )
    dash = zkdash(config=config, environment=environment).start()
    dash.wait_state("prod", "CONNECTED")

    assert "north 7001" in read_page(dash, "/clusters/prod/apps/shop")
    assert "shop Application zkdash-shop 1.0 Loaded" in read_page(dash, "/about")
    assert "Plugin: notifier logfile (zkdash-shop 1.0)" in check(dash, environment).stdout

    link.refuse()
    block_until(lambda: alerts.exists() and "prod" in alerts.read_text(), "the notification")


def test_template_that_fails_leaves_the_summary(zkdash, packages, environment, tree):
    tree.make("/shop/prices")
    tree.make("/shop/tills/north")
    (packages / "zkdash_shop/shop.html").write_text("{{ model.no_such.name }}")
    config = f"[zookeeper:prod]\nservers = {tree.server.address}{tree.root}\n"
    dash = zkdash(config=config, environment=environment).start()
    dash.wait_state("prod", "CONNECTED")

    page = read_page(dash, "/clusters/prod/apps/shop")

    assert "1 till" in page
    assert "The shop plugin's template failed to render." in page
    block_until(lambda: "no_such" in dash.log, "the error in the log")


def test_broken_plugins_fail_alone_and_their_notifications_wait(zkdash, packages, environment, installed, tree, link):
    tree.make("/ledgers/available/b1:3181")
    tree.make("/ledgers/cookies/b1:3181")
    break_plugins(packages)
    alerts = packages / "alerts"

    with HookSink().serving() as hook:
        config = (
            f"[zookeeper:prod]\nservers = {link.address}{tree.root}\nsession_timeout = {SESSION_TIMEOUT_S}\n"
            f"app = shop:/shop\n[alert:file]\ntype = logfile\nfile = {alerts}\n[alert:hook]\nurl = {hook.url}\n"
        )
        dash = zkdash(config=config, environment=environment).start()
        dash.wait_state("prod", "CONNECTED")

        applications = read_page(dash, "/clusters/prod/apps")
        assert "BookKeeper" in applications
        assert "Not checked: the shop plugin failed to load" in applications
        assert f"shop Application zkdash-shop 1.0 Failed to load {GONE}" in read_page(dash, "/about")
        block_until(lambda: dash.log.count("A plugin can't be loaded.") == 2, "both plugins in the log")

        checked = check(dash, environment)
        assert checked.returncode == 1
        assert f"the application shop (zkdash-shop 1.0) can't be loaded: {GONE}" in checked.stderr
        assert "(logfile.py, line 1)" in checked.stderr

        link.refuse()
        block_until(lambda: hook.taken, "the other route's notification")
        block_until(lambda: "can't be loaded" in str(dash.api("/deliveries")), "the failed attempt")

        dash.sigterm()
        shutil.copytree(installed, packages, dirs_exist_ok=True)
        dash.restart()
        block_until(lambda: alerts.exists() and "prod" in alerts.read_text(), "the notification that had to wait")
