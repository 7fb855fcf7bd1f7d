"""The form for a cluster reports an error at the field that has it, and says what can't be changed in it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.builders.config import Configured
from tests.support.network.http import OUR_FORM
from tests.support.website.html import Page
from tests.support.website.site import READS, Site, running_site
from zkdash import config
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import ClusterConfig, TlsConfig
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.saved import Saved
from zkdash.config.saving import Edit, stamp_of, try_edit
from zkdash.ensemble.address_trial import AddressTest, mark_strays
from zkdash.ensemble.trial import ConnectionTest
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.features.clusters import form_actions
from zkdash.features.clusters.connection_result import describe_test
from zkdash.web.components.cluster_form import ClusterForm
from zkdash.web.core import ZKDASH


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "zookeeper") as running:
        yield running


@pytest.fixture
def try_cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncMock:
    mock = AsyncMock(side_effect=ConnectionTest)
    monkeypatch.setattr("zkdash.features.clusters.form_actions.try_cluster", mock)
    return mock


@pytest.fixture
def configure(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    return lambda text: monkeypatch.setattr(site.platform, "config", Configured(tmp_path)(text))


async def post(site: Site, status: int = 200, **form: str) -> str:
    async with site.client.post("/add-cluster", data=form, headers=OUR_FORM) as answer:
        assert answer.status == status
        return await answer.text()


@pytest.mark.parametrize(
    ("form", "invalid_field"),
    [
        ({"name": "a b"}, "name"),
        ({"name": "prod"}, "name"),
        ({"name": "old"}, "name"),
        ({"servers": ""}, "servers"),
        ({"servers": "x:y"}, "servers"),
        ({"servers": "x" + "\n" * 20_000 + "y"}, "servers"),
        ({"label": "a\0b"}, "label"),
        ({"servers": "x..y"}, "servers"),
        ({"tags": "prod"}, "tags"),
        ({"record": "config"}, "record"),
    ],
)
@READS
async def test_error_is_shown_at_its_field_before_connecting(site, configure, try_cluster, form, invalid_field) -> None:
    configure("[zookeeper:prod]\nservers = a\nformer_name = old\n")

    page = await post(site, 400, **{"name": "b", "servers": "b"} | form)

    assert f'id="field-{invalid_field}-wrong"' in page
    try_cluster.assert_not_called()


@READS
async def test_form_that_cannot_save_says_why_and_shows_the_lines(site, configure, try_cluster) -> None:
    configure("[masking]\npaths = /vault\n[web]\nsave_in_browser = yes\n")

    page = Page(await post(site, servers="zk1.orders.example", do="test")).line

    assert "With [masking] paths, clusters can't be saved" in page
    assert "[zookeeper:orders] servers = zk1.orders.example" in page
    assert "Add anyway" not in page


@pytest.mark.parametrize("form", [{"do": "save"}, {"do": "test", "saved": "orders", "stamp": "guessed"}])
@READS
async def test_whoever_may_not_save_is_refused_before_anything_is_compared_or_tried(site, configure, try_cluster, form):
    configure("")

    await post(site, 403, servers="zk1.orders.example", **form)

    try_cluster.assert_not_called()


@pytest.mark.parametrize(("is_saved", "off_reason"), [(True, "Saving is off."), (False, "")])
@READS
async def test_settings_only_have_a_form_for_a_saved_cluster_with_saving_on(site, monkeypatch, is_saved, off_reason):
    saved = Saved(sections={"zookeeper:zookeeper": {"servers": "zk"}} if is_saved else {}, off_reason=off_reason)
    monkeypatch.setattr(site.platform, "config", replace(site.platform.config, saved=saved))

    assert 'name="stamp"' not in await site.text("/clusters/zookeeper/settings")


@pytest.mark.parametrize(
    ("step", "saved", "servers", "is_tested"),
    [
        ("save", "prod", "zk1", False),
        ("save", "prod", "zk2", True),
        ("save", "", "zk1", True),
        ("save-untested", "", "zk2", False),
    ],
)
async def test_saving_tests_a_connection_that_is_new_to_the_cluster(
    tmp_path, monkeypatch, step, saved, servers, is_tested
):
    empty = config.load([], {"STATE_DIRECTORY": str(tmp_path)})
    running = try_edit(empty, Edit("zookeeper:prod", {"servers": "zk1"})).config
    test = AsyncMock(return_value=None)
    monkeypatch.setattr(form_actions, "_test_connection", test)
    monkeypatch.setattr(form_actions, "try_out", AsyncMock(side_effect=lambda _, edit: try_edit(running, edit)))
    monkeypatch.setattr(form_actions, "save", AsyncMock())
    monkeypatch.setattr(form_actions, "_wait_until_monitored", AsyncMock())
    form = ClusterForm(name=saved or "new", servers=servers, saved=saved, stamp=stamp_of(running, "zookeeper:prod"))

    await form_actions._take_step(Mock(app={ZKDASH: Mock(config=running)}), form, step)

    assert test.called is is_tested


def test_saved_cluster_is_not_renamed_to_a_suggestion(tmp_path):
    form = ClusterForm(saved="prod", servers="zk1.orders.example")
    assert form_actions._fill_in_name(form, parse_connection_string(form.servers), Configured(tmp_path)("")).name == ""


@pytest.mark.parametrize("admin", ["off", "http://a:8080/commands"])
@READS
async def test_trial_gets_no_credentials_and_no_admin_server_of_other_servers(site, configure, try_cluster, admin):
    configure(f"[zookeeper]\nservers = a\nadmin = {admin}\nauth = me:one\nsasl = me:two\n")

    await post(site, servers="b", do="test")

    (cluster,) = try_cluster.call_args.args
    assert (cluster.admin, cluster.auth, cluster.sasl) == ((), (), None)


@pytest.mark.parametrize(
    ("text", "arguments", "environ", "origin"),
    [
        ("[zookeeper]\nservers = a\nsasl = me:s3cret\n", [], {}, "in the configuration file"),
        ("", ["zookeeper=a"], {}, "on the command line"),
        ("", [], {"ASAB_ZOOKEEPER_SERVERS": "a"}, "in the environment"),
    ],
)
@READS
async def test_settings_say_where_a_cluster_is_defined(site, tmp_path, monkeypatch, text, arguments, environ, origin):
    file = tmp_path / "zkdash.conf"
    file.write_text(text)
    loaded = config.load([file], environ, arguments, store_url=f"sqlite:///{tmp_path}/zkdash.sqlite")
    monkeypatch.setattr(site.platform, "config", loaded)
    monkeypatch.setattr(site["zookeeper"], "config", loaded.clusters[0])

    page = await site.text("/clusters/zookeeper/settings")

    assert f"Defined {origin}" in page
    assert 'name="do"' not in page
    assert "s3cret" not in page


@pytest.mark.parametrize(
    ("tls", "diagnosis", "fold", "advice"),
    [
        (None, Diagnosis.CLOSES_CONNECTIONS, "tls", "turn it on below"),
        (None, Diagnosis.TLS_MISMATCH, "tls", "Turn on TLS below"),
        (TlsConfig(), Diagnosis.TLS_MISMATCH, "tls", "Turn off TLS below"),
        (TlsConfig(), Diagnosis.UNKNOWN_CA, "tls", "configuration file"),
        (TlsConfig(), Diagnosis.CLIENT_CERTIFICATE, "tls", "configuration file"),
        (None, Diagnosis.ACCESS_DENIED, "credentials", "Enter credentials below"),
        (None, Diagnosis.REFUSED, "", "Check the host and port"),
    ],
)
def test_failure_opens_the_fold_that_may_help(tls, diagnosis, fold, advice) -> None:
    cluster = replace(ClusterConfig("a", (("zk1", 2181),)), tls=tls, is_saved=True)

    result = describe_test(cluster, ConnectionTest(cluster, reason="it failed", diagnosis=diagnosis))

    assert (result.has_failed, result.fold) == (True, fold)
    assert advice in result.step.text


@READS
async def test_pasted_list_gets_a_name_and_a_doubtful_one_its_warning(site, configure, try_cluster):
    configure("")
    assert "[zookeeper:orders]" in await post(
        site, servers="- zk1.orders.example:2181\r\n- zk2.orders.example:2181", do="copy"
    )
    assert "from a Java log" in await post(site, servers="zk1/10.0.0.1:2182", do="test")


@READS
async def test_addresses_in_an_unreadable_text_are_offered_but_not_tried(site, configure, try_cluster):
    configure("")
    page = await post(site, 400, servers="jdbc:hive2://zk1:2181/;a=b", do="test")

    assert "Did you mean zk1:2181?" in Page(page).line
    assert ">jdbc:hive2://zk1:2181/;a=b</textarea>" in page
    try_cluster.assert_not_called()


@READS
async def test_password_keeps_its_last_space(site, configure, try_cluster):
    configure("")
    await post(site, servers="zk", credentials="digest", user="ada", password=" secret ", do="test")
    assert try_cluster.call_args.args[0].auth == (("digest", "ada: secret "),)


@pytest.mark.parametrize(
    ("verdict", "is_serving", "is_stray"),
    [
        (Verdict(Health.HEALTHY, "", servers=3, serving=3), True, False),
        (Verdict(Health.HEALTHY, "", servers=3, serving=3), False, True),
        (Verdict(Health.AT_RISK, "", servers=3, serving=2), False, False),
        (Verdict(Health.AT_RISK, "", servers=3, serving=2, outsiders=("zk4:2181",)), True, True),
        (Verdict(Health.HEALTHY, "", servers=3, serving=3, foreign=("zk4:2181",)), True, True),
    ],
)
def test_address_is_stray_unless_it_may_be_a_member(verdict, is_serving, is_stray):
    (address,) = mark_strays([AddressTest("zk4:2181", "", is_serving)], verdict)
    assert address.is_stray is is_stray
