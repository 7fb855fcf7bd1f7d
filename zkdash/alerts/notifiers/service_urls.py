"""Recognise the URLs of chats and pagers that can't use a webhook's JSON."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from urllib.parse import parse_qs, urlsplit

from zkdash.alerts.notifiers.apprise_library import describe_url_format, parse_apprise_url
from zkdash.alerts.notifiers.robots import find_robot

_REPLACEMENT_BY_NON_WEBHOOK_URL = {
    r"events\.pagerduty\.com(/v2/enqueue)?/?(\?|$)": "pagerduty://KEY@zkdash",
    r"events\.eu\.pagerduty\.com(/v2/enqueue)?/?(\?|$)": "pagerduty://KEY@zkdash?region=eu",
    r"api\.opsgenie\.com(/v2/alerts)?/?(\?|$)": "opsgenie://KEY",
    r"api\.eu\.opsgenie\.com(/v2/alerts)?/?(\?|$)": "opsgenie://KEY?region=eu",
    r"api\.atlassian\.com(/jsm/ops/[^?]*/alerts)?/?(\?|$)": "jira://KEY",
    r"api\.telegram\.org(/(?!.*[?&]text=)|$)": "tgram://BOT_TOKEN/CHAT_ID",
    r"slack\.com(/(?!.*[?&]text=)|$)": "https://hooks.slack.com/services/…",
    r"chat\.google\.com(/|$)": "https://chat.googleapis.com/v1/spaces/…",
    r"teams\.microsoft\.com(/|$)": "https://HOST.logic.azure.com/workflows/…",
}
"""APIs and websites that reject zkdash's JSON, with what to write instead.

Other paths of the same hosts accept any JSON, such as PagerDuty's /integration/KEY/enqueue.
"""
_REPLACEMENT_BY_DEAD_END = {
    r"[\w.-]+\.slack\.com/(archives|client|messages)/": "https://hooks.slack.com/services/…",
    r"([\w-]+\.)?discord(app)?\.com/(channels|invite)/|discord\.gg/": "https://discord.com/api/webhooks/…",
    r"(t\.me|telegram\.me|web\.telegram\.org)/": "tgram://BOT_TOKEN/CHAT_ID",
    r"teams\.(cloud\.microsoft|live\.com)/": "https://HOST.logic.azure.com/workflows/…",
    r"events\.pagerduty\.com/generic/": "pagerduty://KEY@zkdash",
    r"oapi\.dingtalk\.io/robot/send": "https://oapi.dingtalk.io/robot/send?access_token=TOKEN",
}
"""Links to channels, and APIs, where zkdash's JSON reaches nobody although the response may be 200."""
_ANY_KEY = "00000000-0000-4000-8000-000000000000"
_MATTERMOST_KEY = r"(?=[a-z]*\d)[13-9a-km-uw-z]{26}"
"""16 random bytes in z-base-32. Without a digit, it's more likely the name of somebody's own hook."""
_FORMAT_BY_PASTED_URL = {
    rf"[^?]+/hooks/{_MATTERMOST_KEY}/?(\?|$)": "mmost://localhost/key",
    r"[^?]+/hooks/([A-Za-z0-9]{17}|[0-9a-f]{24})/[A-Za-z0-9]{48}/?(\?|$)": "rocket://id/token@localhost",
    r"[^?]+/api/v2/generic/incoming/?(\?|$)": f"goalert://localhost/{_ANY_KEY}",
    r"alert\.victorops\.com/integrations/generic/": "splunk://route@key",
    r"api\.incident\.io/v2/alert_events/http/": "incidentio://source/token",
    r"api\.pagertree\.com/integration/": "pagertree://int_0000000",
    r"api(\.eu)?\.squadcast\.com/v2/incidents/api/": "squadcast://key",
    r"connect\.signl4\.com/webhook/[^?]+$": "signl4://secret",  # a query may tell it how to read other JSON
    r"signals\.firehydrant\.com/v1/process/": "firehydrant://token",
    r"(webexapis|api\.ciscospark)\.com/v1/webhooks/incoming/": f"wxteams://{'0' * 80}",
}
"""The URLs that services show, each with a URL of Apprise that selects the format. Nothing is sent to that one."""
_NTFY_URL = re.compile(r"ntfy(\.[^/]+)?/(?P<topic>[\w-]{1,64})/?(\?|$)")
_NTFY_TEMPLATE_PARAMETERS = {"tpl", "template", "x-template"}
"""With one of these in the query or among the headers, ntfy reads any JSON."""
_DOMAINS_KNOWN_TO_APPRISE = (
    "46elks.com", "amonit.dev", "anypush.app", "beepo.dev", "callmebot.com", "chat.googleapis.com", "cliq.zoho",
    "discord.com", "discordapp.com", "flock.com", "fluxer.app", "getnotifyapp.com", "guilded.gg", "hook2push.com",
    "hooks.slack", "ifttt.com", "kookapp.cn", "lametric.com", "lfg.gm", "nextmsg.app", "notica.us", "opu.sh",
    "pushplus.plus", "ryver.com", "spike.sh", "spug.dev", "stackfield.com", "t2bot.io", "tkte.ch", "wpush.cn",
    "xmatters.com", "youlmk.com", "zendee.cn", "zoom.us",
)  # fmt: skip
"""Apprise is only asked about hosts that contain one of these, because loading its plugins takes a second."""
WORKFLOW_URL = re.compile(r"/paths/invoke.*[?&]sig=|//hooks\.slack(-gov)?\.com/(triggers|workflows)/")
"""The whole URL of a workflow of Azure or Slack, which accepts any JSON."""


@dataclass(frozen=True, slots=True)
class PastedUrl:
    """How to reach a service by the URL that it shows: Apprise writes a body for `format_url`, and zkdash posts it.

    So the address, the path and the query stay as they were pasted, and Apprise takes no option from them.
    """

    format_url: str = field(repr=False)
    endpoint: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class OwnFormat:
    """A service that Apprise recognises by its URL. `url` is how Apprise's own URLs for it look."""

    service: str
    url: str

    @property
    def advice_without_options(self) -> str:
        """The warning for a saved receiver, which can't have a `type`."""
        return (
            f"this looks like {self.service}, which needs its own format, so alerts may arrive blank or not at all: "
            f"write the URL as {self.url}"
        )


def find_replacement_for_rejecting_url(url: str) -> str:
    """Return what to write instead of a URL that is known to reject zkdash's JSON; "" for any other."""
    return _look_up(_REPLACEMENT_BY_NON_WEBHOOK_URL, url)


def advise_on_dead_end(url: str) -> str:
    """Return what to write instead of a URL at which zkdash's JSON reaches nobody; "" for any other."""
    replacement = "" if find_robot(url) else _look_up(_REPLACEMENT_BY_DEAD_END, url)
    return replacement and f"this URL isn't a webhook, so nobody is notified: use one such as {replacement}"


def recognise_pasted_url(url: str, header_names: Iterable[str] = ()) -> PastedUrl | None:
    """Return how to send to the service behind an HTTP URL; None for an ordinary webhook."""
    if format_url := _look_up(_FORMAT_BY_PASTED_URL, url):
        return PastedUrl(format_url, url)

    parts = urlsplit(url)
    parameters = {name.lower() for name in (*parse_qs(parts.query), *header_names)}
    if (ntfy := _NTFY_URL.match(_from_hostname_on(url))) and parameters.isdisjoint(_NTFY_TEMPLATE_PARAMETERS):
        root = parts._replace(path="/").geturl()  # only there, ntfy reads a message from JSON
        return PastedUrl(f"ntfy://localhost/{ntfy['topic']}", root)
    return None


def find_own_format(url: str) -> OwnFormat | None:
    """Return the format that Apprise has for the service behind an HTTP URL; None for an ordinary webhook."""
    may_be_known = any(domain in (urlsplit(url).hostname or "") for domain in _DOMAINS_KNOWN_TO_APPRISE)
    if may_be_known and not WORKFLOW_URL.search(url) and (service := parse_apprise_url(url)) is not None:
        return OwnFormat(str(service.service_name), describe_url_format(service.url().partition(":")[0]))
    return None


def _look_up(text_by_pattern: Mapping[str, str], url: str) -> str:
    address = _from_hostname_on(url)
    return next((text for pattern, text in text_by_pattern.items() if re.match(pattern, address)), "")


def _from_hostname_on(url: str) -> str:
    """Return a URL without its scheme, credentials and port."""
    parts = urlsplit(url)
    return parts._replace(scheme="", netloc=parts.hostname or "").geturl().removeprefix("//")
