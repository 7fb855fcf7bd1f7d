"""Recognise the URLs of chats and pagers that can't use a webhook's JSON, and say what to write instead."""

from __future__ import annotations

import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from zkdash.alerts.notifiers.apprise_library import describe_url_format, parse_apprise_url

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
_SERVICES_WITH_OWN_FORMAT = (
    ("GoAlert", r"[^/]+/api/v2/generic/incoming\b", "goalert{s}://{host}/KEY"),
    ("GoAlert", r"[^?]+/api/v2/generic/incoming\b", "goalert{s}://{host}/PATH_BEFORE_API/KEY"),
    ("Rocket.Chat", r"[^/]+/hooks/(\w{17}|[0-9a-f]{24})/\w{48}/?(\?|$)", "rocket{s}://ID/TOKEN@{host}"),
    ("Mattermost", r"[^/]+/hooks/[a-z0-9]{26}/?(\?|$)", "mmost{s}://{host}/KEY"),
    ("ntfy", r"ntfy(\.[^/]+)?/[\w-]+/?($|\?(?!(.*&)?(tpl|template)=))", "ntfy{s}://{host}/TOPIC"),
    ("PagerTree", r"api\.pagertree\.com/integration/", "pagertree://INTEGRATION_ID?action=map"),
    ("incident.io", r"api\.incident\.io/v2/alert_events/http/", "incidentio://SOURCE_ID/TOKEN"),
    ("Splunk On-Call", r"alert\.victorops\.com/integrations/generic/", "splunk://ROUTING_KEY@API_KEY"),
    ("DingTalk", r"oapi\.dingtalk\.io/robot/send", "https://{host}/robot/send?access_token=TOKEN"),
)
"""The name, URL and replacement for services whose URLs Apprise doesn't always recognise. {s} is the s of https.

Many accept any JSON, and show nothing useful. Some can be set up to read it, such as ntfy with a template of its own.
"""
_DOMAINS_KNOWN_TO_APPRISE = (
    "46elks.com", "amonit.dev", "anypush.app", "beepo.dev", "callmebot.com", "chat.googleapis.com", "ciscospark.com",
    "cliq.zoho", "discord.com", "discordapp.com", "firehydrant.com", "flock.com", "fluxer.app", "getnotifyapp.com",
    "guilded.gg", "hook2push.com", "hooks.slack", "ifttt.com", "kookapp.cn", "lametric.com", "lfg.gm", "nextmsg.app",
    "notica.us", "opu.sh", "pushplus.plus", "ryver.com", "spike.sh", "spug.dev", "squadcast.com", "stackfield.com",
    "t2bot.io", "tkte.ch", "webexapis.com", "wpush.cn", "xmatters.com", "youlmk.com", "zendee.cn", "zoom.us",
)  # fmt: skip
"""Apprise is only asked about hosts that contain one of these, because loading its plugins takes a second."""
WORKFLOW_URL = re.compile(r"/paths/invoke.*[?&]sig=|//hooks\.slack(-gov)?\.com/(triggers|workflows)/")
"""The whole URL of a workflow of Azure or Slack, which accepts any JSON."""


@dataclass(frozen=True, slots=True)
class OwnFormat:
    """`line` is the line of configuration that selects the service's format, and `url` does that by itself.

    They have no more of the given URL than its host.
    """

    service: str
    line: str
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
    for pattern, replacement in _REPLACEMENT_BY_NON_WEBHOOK_URL.items():
        if re.match(pattern, _from_hostname_on(url)):
            return replacement
    return ""


def find_own_format(url: str) -> OwnFormat | None:
    """Return the format that the service behind an HTTP URL probably needs; None for an ordinary webhook."""
    parts = urlsplit(url)
    for name, pattern, replacement in _SERVICES_WITH_OWN_FORMAT:
        if re.match(pattern, _from_hostname_on(url)):
            host_and_port = parts.netloc.rpartition("@")[2]
            spelling = replacement.format(s=parts.scheme.removeprefix("http"), host=host_and_port)
            return OwnFormat(name, f"url = {spelling}", spelling)

    may_be_known = any(domain in (parts.hostname or "") for domain in _DOMAINS_KNOWN_TO_APPRISE)
    if may_be_known and not WORKFLOW_URL.search(url) and (service := parse_apprise_url(url)) is not None:
        spelling = describe_url_format(service.url().partition(":")[0])
        return OwnFormat(str(service.service_name), "type = apprise", spelling)
    return None


def _from_hostname_on(url: str) -> str:
    """Return a URL without its scheme, credentials and port."""
    parts = urlsplit(url)
    return parts._replace(scheme="", netloc=parts.hostname or "").geturl().removeprefix("//")
