"""From an empty home directory to a real LOST at a hook, and to a team view over HTTPS, without an editor."""

from __future__ import annotations

import subprocess
import sys

from playwright.sync_api import expect

from tests.support.fakes.webhook import HookSink
from zkdash.demo import free_port, python_environment


def add_cluster(page, address):
    page.get_by_text("More options").click()
    page.get_by_label("AdminServer").fill("off")  # others may listen on port 8080
    page.get_by_label("Connection string").fill(address)
    page.get_by_label("Name", exact=True).fill("prod")
    expect(page.locator("#cluster-result")).to_contain_text("Connected.")
    page.get_by_role("button", name="Add cluster").click()
    page.wait_for_url("**/clusters/prod*")


def add_receiver(page, url):
    page.get_by_role("link", name="Add a receiver").click()
    page.get_by_label("URL", exact=True).fill(url)
    page.get_by_role("button", name="Send test").click()
    expect(page.locator("#receiver-result")).to_contain_text("The webhook accepted the test.")
    page.get_by_role("button", name="Save receiver").click()
    expect(page.get_by_role("link", name="Add receiver")).to_be_visible()


def create_team_view(page):
    page.get_by_role("link", name="Share", exact=True).click()
    dialog = page.get_by_role("dialog", name="Share")
    dialog.get_by_label("Name", exact=True).fill("Team")
    dialog.get_by_role("button", name="Create link").click()
    expect(dialog).to_contain_text("zkdash setup YOUR_NAME")
    return dialog.locator("#link").input_value()


def test_new_user_gets_a_hook_on_lost_and_lets_a_colleague_look(own_server, zkdash, open_page, tmp_path):
    port = free_port()
    url = f"https://127.0.0.1:{port}"
    environment = {"HOME": str(tmp_path / "home"), "STATE_DIRECTORY": "", "XDG_STATE_HOME": ""}
    dash = zkdash("--listen", f"127.0.0.1:{port}", environment=environment)
    dash.config_file.unlink()
    dash.start()

    with HookSink().serving() as sink:
        page = open_page()
        page.goto(dash.url("/"))
        add_cluster(page, own_server.address)
        page.goto(dash.url("/"))
        add_receiver(page, f"{sink.url}/s3cret")
        page.goto(dash.url("/"))
        link = create_team_view(page).replace(dash.url(""), url)
        page.goto(dash.url("/healthz"))

        setup = [sys.executable, "-m", "zkdash", "setup", "ada", "--url", url]
        subprocess.run(setup, input=b"correct horse\n", env=python_environment(**environment), check=True)
        dash.kill9()
        dash.start()

        colleague = open_page(own=True, ignore_https_errors=True)
        colleague.goto(link)
        expect(colleague.get_by_role("link", name="Clusters 1 healthy")).to_be_visible()
        assert sink.types("prod") == []

        own_server.kill()
        expect(colleague.get_by_role("heading", name="Down for")).to_be_visible()
        dash.wait_for(lambda: "cluster.lost" in sink.types("prod"), 0, "the hook")
        assert sink.hits[-1].json()["data"]["url"].startswith(url)

        colleague.goto(url)
        expect(colleague.get_by_role("button", name="Sign in")).to_be_visible()
    assert "s3cret" not in dash.log_file.read_text()
