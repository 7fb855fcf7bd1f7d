"""The fields of the form for a cluster stand for options, and never have a stored password."""

from dataclasses import replace

import pytest

from zkdash.config.saving import Refused
from zkdash.web.components.cluster_form import ClusterForm, fill_from_settings, to_settings

STORED = {
    "servers": "zk1:2181/kafka",
    "tls": "yes",
    "auth": "me:pass:word",
    "label": "Orders",
    "tags": "env=prod",
    "admin": "http://{host}:9090/commands",
    "record": "/config",
    "former_name": "shop",
}
FORM = fill_from_settings("orders", STORED, stamp="1")


def test_unchanged_form_keeps_every_option_without_knowing_the_password() -> None:
    assert (FORM.credentials, FORM.user, FORM.password, FORM.admin) == ("digest", "me", "", "9090")
    assert to_settings(FORM, STORED) == {key: value for key, value in STORED.items() if key != "auth"} | {"sasl": ""}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"credentials": ""}, {"auth": "", "sasl": ""}),
        ({"password": "new"}, {"auth": "me:new", "sasl": ""}),
        ({"credentials": "sasl", "password": "new"}, {"auth": "", "sasl": "me:new"}),
        ({"admin": "Off"}, {"admin": "off"}),
        ({"admin": "", "tls": ""}, {"admin": "", "tls": ""}),
    ],
)
def test_changed_field_changes_its_options(changes: dict[str, str], expected: dict[str, str]) -> None:
    assert expected.items() <= to_settings(replace(FORM, **changes), STORED).items()


@pytest.mark.parametrize(
    ("changes", "wrong_field"),
    [
        ({"user": ""}, "user"),
        ({"user": "a:b", "password": "c"}, "user"),
        ({"user": "other"}, "password"),
        ({"credentials": "sasl"}, "password"),
        ({"admin": "http://elsewhere:8080"}, "admin"),
        ({"admin": "65536"}, "admin"),
    ],
)
def test_invalid_field_is_named(changes: dict[str, str], wrong_field: str) -> None:
    with pytest.raises(Refused) as refusal:
        to_settings(replace(FORM, **changes), STORED)
    assert list(refusal.value.problems) == [wrong_field]


def test_credentials_that_were_damaged_in_the_file_are_not_shown_as_a_user() -> None:
    assert fill_from_settings("a", {"auth": "password"}, "") == ClusterForm(name="a", saved="a", credentials="digest")
