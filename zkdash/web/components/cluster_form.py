"""The fields of the form for a cluster, and the options that they stand for."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from aiohttp import web

from zkdash.common.tags import format_tags
from zkdash.config import values
from zkdash.config.clusters import CLUSTER_PREFIX, ClusterConfig
from zkdash.config.grammar import format_list
from zkdash.config.saved import Settings
from zkdash.config.saving import Refused
from zkdash.web.core import ZKDASH
from zkdash.web.core.permissions import require_person
from zkdash.zookeeper.addresses import server_name

KEY_BY_CREDENTIALS = {"sasl": "sasl", "digest": "auth"}
_ADMIN_URL = "http://{{host}}:{port}/commands"
_ADMIN_URL_WITH_PORT = re.compile(r"http://\{host\}:(\d+)/commands")
_MAX_PORT = 65535


@dataclass(frozen=True, slots=True)
class ClusterForm:
    """What is typed into the form.

    `suggested` is the name that zkdash has suggested. `saved` is the name of the saved cluster that is being edited,
    and `stamp` its version. `credentials` is "digest", "sasl" or "", and `admin` a port, "off" or "".
    """

    servers: str = ""
    name: str = ""
    suggested: str = ""
    tls: str = ""
    credentials: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    label: str = ""
    tags: str = ""
    admin: str = ""
    record: str = ""
    former_name: str = ""
    saved: str = ""
    stamp: str = ""

    @property
    def has_suggested_name(self) -> bool:
        return bool(self.name) and self.name == self.suggested


FIELDS = tuple(each.name for each in fields(ClusterForm))


def build_form_variables(request: web.Request, form: ClusterForm) -> dict[str, Any]:
    """Return what every template with the form needs. `unused` has the reason for each saved cluster not in use."""
    dashboard = request.app[ZKDASH]
    unused = {}
    if not dashboard.access.explain_why_not_save(require_person(request), request):
        for section, reason in dashboard.config.saved.unused.items():
            if section.startswith(CLUSTER_PREFIX):
                unused[section.removeprefix(CLUSTER_PREFIX)] = reason
    return {"form": form, "off_reason": explain_why_not_saved(request), "unused": unused}


def explain_why_not_saved(request: web.Request) -> str:
    """Return why the sender can't save a cluster; "" if they can."""
    dashboard = request.app[ZKDASH]
    refusal = dashboard.access.explain_why_not_save(require_person(request), request)
    return dashboard.config.saved.cluster_off_reason or refusal


def fill_from_settings(name: str, settings: Settings, stamp: str) -> ClusterForm:
    """Return the form for a saved section, which may be invalid. It has no password."""
    credentials, user = _find_credentials(settings)
    return ClusterForm(
        servers=re.sub(r",\s*", ", ", settings.get("servers", "")) + settings.get("path", "").removesuffix("/"),
        name=name,
        tls="yes" if _is_yes(settings.get("tls", "")) else "",
        credentials=credentials,
        user=user,
        label=settings.get("label", ""),
        tags=settings.get("tags", ""),
        admin=_shorten_admin_url(settings.get("admin", "")),
        record=settings.get("record", ""),
        former_name=settings.get("former_name", ""),
        saved=name,
        stamp=stamp,
    )


def fill_from_config(cluster: ClusterConfig) -> ClusterForm:
    """Return the form for a cluster that can only be read."""
    credentials, user = "", ""
    if cluster.sasl:
        credentials, user = "sasl", cluster.sasl.username
    elif cluster.auth:
        credentials, user = "digest", ", ".join(text.partition(":")[0] for _scheme, text in cluster.auth)

    servers = cluster.srv or ", ".join(server_name(*server) for server in cluster.servers)
    return ClusterForm(
        servers=servers + cluster.path.removesuffix("/"),
        name=cluster.name,
        tls="yes" if cluster.tls else "",
        credentials=credentials,
        user=user,
        label=cluster.label,
        tags=format_tags(cluster.tags),
        admin=_shorten_admin_url(", ".join(cluster.admin)) or "off",
        record=format_list(cluster.record, are_patterns=False),
    )


def _find_credentials(settings: Settings) -> tuple[str, str]:
    """Return their kind and their user. A value without a colon may be a password."""
    for credentials, key in KEY_BY_CREDENTIALS.items():
        if key in settings:
            user, colon, _password = settings[key].removeprefix("`").partition(":")
            return credentials, user if colon else ""
    return "", ""


def _is_yes(text: str) -> bool:
    try:
        return values.yes_no(text)
    except ValueError:
        return False


def _shorten_admin_url(text: str) -> str:
    match = _ADMIN_URL_WITH_PORT.fullmatch(text)
    return match[1] if match else text


def to_settings(form: ClusterForm, stored: Settings) -> Settings:
    """Return the options for an `Edit`. Credentials are left out if the `stored` ones stay. Raises Refused."""
    return {
        "servers": form.servers,
        "tls": "yes" if form.tls else "",
        **_to_credential_settings(form, stored),
        "label": form.label,
        "tags": form.tags,
        "admin": _to_admin_setting(form.admin),
        "record": form.record,
        "former_name": form.former_name,
    }


def _to_credential_settings(form: ClusterForm, stored: Settings) -> Mapping[str, str]:
    settings = dict.fromkeys(KEY_BY_CREDENTIALS.values(), "")
    key = KEY_BY_CREDENTIALS.get(form.credentials)
    if key is None:
        return settings
    if not form.user or ":" in form.user:
        raise Refused({"user": "enter a user name, without a colon"})

    if form.password:
        pair = f"{form.user}:{form.password}"
        settings[key] = pair if pair == pair.rstrip() else f"`{pair}`"
    elif (form.credentials, form.user) == _find_credentials(stored):
        del settings[key]
    else:
        raise Refused({"password": "enter the password"})
    return settings


def _to_admin_setting(text: str) -> str:
    if text.lower() in ("", "off"):
        return text.lower()
    if not re.fullmatch("[0-9]{1,5}", text) or not 0 < int(text) <= _MAX_PORT:
        raise Refused({"admin": "enter a port, or off. Other addresses need the configuration file"})
    return _ADMIN_URL.format(port=int(text))
