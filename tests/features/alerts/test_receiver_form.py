"""The section that a receiver's form stands for, and what the form shows of a saved one."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.builders.messages import delivery, message
from zkdash.alerts.notifiers import SendResult
from zkdash.config import load
from zkdash.config.saving import Edit, Refused, try_edit
from zkdash.features.alerts import receiver_editor
from zkdash.features.alerts.receiver_form import ReceiverForm, recognise
from zkdash.features.alerts.receiver_tests import UNSAVED_TESTS, ReceiverTest, UnsavedTests
from zkdash.web.core import ZKDASH

HOOK = "https://ada:s3cret@hooks.example.com/s3cret?key=s3cret"


@pytest.fixture
def config(tmp_path):
    empty = load([], {"STATE_DIRECTORY": str(tmp_path)})
    return try_edit(empty, Edit("zookeeper:prod", {"servers": "zk1", "tags": "env=prod"})).config


def add(config, name="hook", **settings):
    return try_edit(config, Edit(f"alert:{name}", {"url": HOOK} | settings)).config


def fill(form, **typed):
    return replace(form, typed={**form.typed, **typed})


@pytest.mark.parametrize(
    ("typed", "settings"),
    [
        ({}, {}),
        ({"send": "lost", "clusters": "prod", "pattern": "x"}, {"on": "LOST, RECOVERED"}),
        ({"send": "everything", "choose": "clusters", "clusters": "prod"}, {"on": "*", "clusters": "prod"}),
        ({"choose": "pattern", "pattern": "env=prod", "clusters": "prod"}, {"clusters": "env=prod"}),
    ],
)
def test_choices_are_saved_as_options_and_shown_again(config, typed, settings):
    form = fill(ReceiverForm.for_new(config), url=HOOK, name="hook", **typed)
    saved = try_edit(config, form.to_edit()).config
    assert saved.saved.sections["alert:hook"] == {"url": HOOK} | settings

    again = ReceiverForm.for_saved(saved, "hook")
    assert (again.typed["send"], again.typed["choose"]) == (form.typed["send"], form.typed["choose"])
    assert try_edit(saved, again.to_edit()).config.saved.sections == saved.saved.sections


@pytest.mark.parametrize("choose", ["clusters", "pattern", "other"])
def test_empty_selection_does_not_mean_all_clusters(config, choose):
    with pytest.raises(Refused) as refusal:
        fill(ReceiverForm.for_new(config), url=HOOK, choose=choose).to_edit()
    assert list(refusal.value.problems) == ["clusters"]


@pytest.mark.parametrize(
    ("on", "choice"), [("recovered lost", "lost"), ("LOST,CRITICAL,RECOVERED", "critical"), ("LOST, server-*", "kept")]
)
def test_edited_triggers_are_kept_unless_they_equal_a_choice(config, on, choice):
    saved = add(config, on=on)
    form = ReceiverForm.for_saved(saved, "hook")

    assert (form.typed["send"], form.kept_on) == (choice, on if choice == "kept" else "")
    assert try_edit(saved, form.to_edit()).config.alerts == saved.alerts


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "masked", "name", "takes_secret"),
    [
        (HOOK, "https://hooks.example.com/••••••••", "webhook", True),
        ("https://hooks.slack.com/services/T0/B0/s3cret", "https://hooks.slack.com/••••••••", "slack", False),
        (f"https://chat.example.com/hooks/{'s3' * 13}", "https://chat.example.com/••••••••", "mattermost", False),
        ("pagerduty://s3cret@zkdash", "pagerduty://••••••••", "pagerduty", False),
        ("opsgenie://s3cret", "opsgenie://••••••••", "opsgenie", False),
        ("mailtos://ada:s3cret@mail.example.com?to=ops@example.com", "mailtos://••••••••", "email", False),
        (
            "https://oapi.dingtalk.com/robot/send?access_token=s3",
            "https://oapi.dingtalk.com/••••••••",
            "dingtalk",
            True,
        ),
    ],
)
def test_url_is_masked_and_suggests_a_free_name(config, url, masked, name, takes_secret):
    saved = add(config, name, url=url)
    recognition = recognise(saved.alerts[0])

    assert ReceiverForm.for_saved(saved, name).masked_url == masked
    assert (recognition.takes_secret, recognition.warning) == (takes_secret, "")
    assert replace(ReceiverForm.for_new(config), recognition=recognition).name == name
    second = replace(ReceiverForm.for_new(saved), recognition=recognition)
    assert (second.name, fill(second, name="mine").name) == (f"{name}-2", "mine")


@pytest.mark.slow
def test_pasted_url_is_warned_of_without_advising_an_option_that_the_form_lacks(config):
    url = f"https://inbots.zoom.us/incoming/hook/{'a' * 24}?token=s3cret"
    trial = try_edit(config, Edit("alert:chat", {"url": url}))
    warning = recognise(trial.config.alerts[0]).warning

    assert "write the URL as zoom://" in warning
    assert trial.warnings == {"url": warning}


def test_stored_url_is_not_shown_beside_a_new_one_nor_in_parts_if_its_section_is_invalid(config):
    saved = add(config)
    invalid = replace(saved, saved=replace(saved.saved, problems={"alert:hook": {"on": "invalid"}}))

    assert fill(ReceiverForm.for_saved(saved, "hook"), url="https://new.example.com").masked_url == ""
    assert fill(ReceiverForm.for_saved(saved, "hook"), action="replace").masked_url == ""
    assert ReceiverForm.for_new(saved).masked_url == ""
    assert ReceiverForm.for_saved(invalid, "hook").masked_url == "••••••••"
    assert not ReceiverForm.for_saved(invalid, "hook").is_last_receiver

    no_url = replace(saved, saved=replace(saved.saved, sections={"alert:hook": {"url": "s3cret"}}))
    assert ReceiverForm.for_saved(no_url, "hook").masked_url == "••••••••"


def test_unsaved_test_only_counts_for_the_receiver_that_got_it(config):
    tested, other = add(add(config), "other", url="https://other.example.com").alerts
    tests = UnsavedTests()
    tests.note(ReceiverTest(tested, delivery(message()), SendResult(200), took_ms=1))

    assert tests.take(other) is None
    assert tests.take(tested)


@pytest.mark.parametrize(("is_saved_meanwhile", "recorded"), [(True, ["new"]), (False, [])])
async def test_running_test_counts_for_a_receiver_that_is_saved_meanwhile(
    monkeypatch, config, is_saved_meanwhile, recorded
):
    before = add(config)
    after = add(before, "new")  # with the URL of "hook"
    dashboard = Mock(config=before, alerts=AsyncMock())

    async def run_test(route, *_):
        dashboard.config = after if is_saved_meanwhile else before
        return ReceiverTest(route, delivery(message()), SendResult(200), took_ms=1)

    monkeypatch.setattr(receiver_editor, "run_test", run_test)
    for name, double in (("write_audit_entry", AsyncMock()), ("require_person", Mock()), ("forms", Mock())):
        monkeypatch.setattr(receiver_editor, name, double)
    request = Mock(app={ZKDASH: dashboard, UNSAVED_TESTS: UnsavedTests()})

    await receiver_editor._send_test(request, SimpleNamespace(name="new", old_name=""), after.alerts[-1])

    assert [call.args[0].route for call in dashboard.alerts.actions.record_attempted_test.await_args_list] == recorded


@pytest.mark.parametrize(("name", "old_name", "is_recorded"), [("new", "", True), ("hook", "hook", False)])
async def test_earlier_test_only_counts_for_a_receiver_that_was_not_in_use(config, name, old_name, is_recorded):
    before = add(add(config, "first", url="https://first.example.com"))
    after = add(before, "new")  # with the URL of "hook"
    tests, record = UnsavedTests(), AsyncMock()
    tests.note(ReceiverTest(after.alerts[-1], delivery(message()), SendResult(200), took_ms=1))
    dashboard = Mock(config=after, **{"alerts.actions.record_attempted_test": record})
    form = SimpleNamespace(name=name, old_name=old_name, config=before)

    await receiver_editor._record_earlier_test(Mock(app={ZKDASH: dashboard, UNSAVED_TESTS: tests}), form)

    assert [call.args[0].route for call in record.await_args_list] == [name] * is_recorded


def test_copied_lines_have_placeholders_for_secrets(config):
    form = ReceiverForm.for_saved(add(config, secret="s3cret", on="*"), "hook")

    assert form.to_text() == "[alert:hook]\nurl = URL\nsecret = SECRET\non = *\n"
    assert fill(form, url=HOOK, remove_secret="yes").to_text() == "[alert:hook]\nurl = URL\non = *\n"


def test_only_the_last_receiver_in_use_is_warned_of(config):
    assert ReceiverForm.for_saved(add(config), "hook").is_last_receiver
    assert not ReceiverForm.for_saved(add(add(config), "other"), "hook").is_last_receiver
