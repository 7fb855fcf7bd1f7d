"""Send mail, chat messages and pages through Apprise: the settings of a route, and how they are read."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Awaitable, Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies_environment

from cachetools import LRUCache

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import (
    MAX_ERROR_LENGTH,
    NOT_SENT_TO_ALL,
    Message,
    Secrets,
    SendResult,
    bounded,
    build_excerpt,
    find_secrets_in_url,
    robots,
    shown_url,
)
from zkdash.alerts.notifiers.apprise_attempt import AttemptSettings, notify, run_in_thread, write_bodies
from zkdash.alerts.notifiers.apprise_library import (
    DISCORD_URL_PATTERN,
    describe_url_format,
    find_option_with_ignored_recipient,
    get_service_name,
    is_url_of_pager,
    parse_apprise_url,
)
from zkdash.alerts.notifiers.apprise_recipients import Refusal
from zkdash.alerts.notifiers.http import HttpOptions
from zkdash.alerts.notifiers.mentions import (
    parse_mattermost_mention,
    parse_slack_mention,
)
from zkdash.alerts.notifiers.next_steps import MAIL_HELP, add_next_step
from zkdash.alerts.notifiers.refusals import Destination, explain_log, extract_reason
from zkdash.alerts.notifiers.service_urls import PastedUrl
from zkdash.alerts.notifiers.text import (
    PagerIncident,
)
from zkdash.common.words import count
from zkdash.config import values
from zkdash.config.alerts import DEFAULT_TYPE, NotifierType, find_notifier_type
from zkdash.config.clusters import TlsConfig, read_ca_file
from zkdash.config.options import Option, SectionReader, options_of

_RECOGNISED_URLS = ("https://hooks.slack.com/*", "https://*.webhook.office.com/*", "https://ntfy.sh/*")
_URL_PATTERN_BY_NOTIFIER = {
    "teams": r"[\w.-]+\.(logic\.azure|powerplatform)\.[\w.]+(:\d+)?/.*workflows/",
    "discord": DISCORD_URL_PATTERN,
    "apprise": r"(hooks\.slack(-gov)?\.com|outlook\.office(365)?\.com/webhook)/",
}
"""The URLs of services that are recognised if nothing says that they are webhooks, by the notifiers' names."""
_EXAMPLE_SENDER = "from=zkdash@example.com"
_ENCODE_CREDENTIALS = (
    "percent-encode the username and password: use %40 for @, %3A for :, %2F for /, %23 for #, %3F for ?"
)
_MAX_PARTLY_ACCEPTED_DELIVERIES = 1000
_SHOWN_LETTERS_OF_ADDRESS = 3
_SERVICES_WITH_OWN_TLS = ("AMQP", "MQTT", "XMPP")
"""They need libraries that zkdash doesn't install, and that `apprise_tls.py` doesn't reach."""
_SendIncident = Callable[[PagerIncident], Awaitable[SendResult]]
_ACCEPTED_BY_DELIVERY: LRUCache[tuple[str, str], set[Hashable]] = LRUCache(_MAX_PARTLY_ACCEPTED_DELIVERIES)
"""The parts that were accepted of deliveries that weren't accepted as a whole, by delivery and receiver."""


@dataclass(frozen=True, slots=True)
class AppriseSettings(AttemptSettings):
    """Sends the title and text of each message to `url`, an Apprise URL: see its documentation for each service.

    Notifiers for a single service are subclasses, which only take the service's details from Apprise.

    With `pasted`, `url` is the one that the service shows, and zkdash posts there with a webhook's `connection`.
    """

    timeout_s: float = 30.0
    pasted: PastedUrl | None = field(default=None, kw_only=True)
    connection: HttpOptions = field(default_factory=HttpOptions, kw_only=True)

    @property
    def apprise_url(self) -> str:
        return self.pasted.format_url if self.pasted else self.url

    @property
    def may_need_keyword(self) -> bool:
        robot = robots.find_robot(self.url)
        return bool(robot and robot.sign) and not (self.robot_keyword or self.robot_secret)

    def find_mention_parser(self) -> Callable[[str], str] | None:
        """Return what converts a word of the option `mention` to the service's syntax; None if it can't mention."""
        service = parse_apprise_url(self.apprise_url)
        match get_service_name(service):
            case "Slack" if service.mode not in ("workflow", "trigger"):
                return parse_slack_mention
            case "Mattermost":
                return parse_mattermost_mention
        return None

    @property
    def can_resolve_incidents(self) -> bool:
        """Whether the service opens an incident for each thread, and resolves it."""
        return is_url_of_pager(self.apprise_url)

    def shown(self) -> str:
        return shown_url(self.url) if self.url.startswith("http") else f"{self.url.partition(':')[0]}://(hidden)"

    def secrets(self) -> Secrets:
        """Return every part of the URL, because Apprise's URLs may have a token in place of the host."""
        if self.pasted:
            last_segment = urlsplit(self.url).path.rstrip("/").rpartition("/")[2]  # ntfy's topic may be short
            return self.connection.secrets([self.url], [last_segment])

        robot = robots.find_robot(self.url)
        url = robots.to_apprise_url(robot, self.url) if robot else self.url  # its refusals use words of its URL
        parts = re.split(r"(?:[?&][a-z_]{1,20}=|[:/?&=@,;])+", url.partition(":")[2])  # an option's name is no secret
        if self.robot_secret:
            parts.append(self.robot_secret.decode())
        _scheme, _, after_scheme = self.url.partition("://")
        return Secrets([self.url, after_scheme, *find_secrets_in_url(_remove_square_brackets(url)), *parts])

    def list_first_hops(self) -> list[str]:
        if self.pasted:
            return [self.connection.find_first_hop(self.url)]
        if "all" in getproxies_environment():
            return []  # Apprise follows all_proxy for some services only
        return [self.connection.find_first_hop(url) for url in self.list_service_urls()]

    def list_service_urls(self) -> list[str]:
        """Return where messages go; nothing if that isn't certain. In many URLs of Apprise, the host is a token."""
        if self.url.startswith("https://"):
            return [self.url]

        service = parse_apprise_url(self.url)
        match get_service_name(service):
            case "Email":
                return [f"smtp://{service.smtp_host}:{service.port}"]
            case "Telegram":
                return [service.notify_url]
        return []

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt."""
        if self.pasted:
            return await self._send_to_pasted_url(self.pasted, delivery, message, now)

        send = partial(self._send_with_apprise, delivery, message, now)
        robot = robots.find_robot(self.url)
        return await (robots.send_to_robot(robot, self.url, send) if robot else send())

    async def _send_to_pasted_url(
        self, pasted: PastedUrl, delivery: Delivery, message: Message, now: int
    ) -> SendResult:
        written = await asyncio.to_thread(write_bodies, pasted.format_url, delivery, message, now)
        bodies_by_thread = {incident.thread: bodies for incident, bodies in written}
        headers = {name.title(): value for name, value in self.connection.headers}

        async def post_incident(incident: PagerIncident) -> SendResult:
            result = SendResult(error="Apprise wrote no message")
            for body in bodies_by_thread[incident.thread]:
                result = await self._post_body(self.connection, pasted.endpoint, headers, body, now)
                if result.error:
                    break
            return result

        return await self.send_incidents(delivery, [incident for incident, _bodies in written], post_incident)

    async def _send_with_apprise(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        data = message["data"]
        secrets = self.secrets()
        title = " ".join([*data.get("mentions", ()), data["title"]])
        request = bounded(f"{self.shown()}: {title}\n\n{data['text']}")  # zkdash's own words, without the URL's

        accepted = _ACCEPTED_BY_DELIVERY.setdefault((delivery.id, self.url), set())
        try:
            async with asyncio.timeout(self.timeout_s):
                outcome = await run_in_thread(lambda: notify(self, delivery, message, now, accepted))
        except TimeoutError:
            step = self._find_destination().step_after_silence
            return SendResult(error=add_next_step(f"no response within {self.timeout_s:g} s", step), request=request)

        if outcome.is_accepted:
            _ACCEPTED_BY_DELIVERY.pop((delivery.id, self.url), None)
        error = "" if outcome.is_accepted else explain_log(outcome.log_lines, secrets.hide, self._find_destination())
        note = self._describe_refusals(outcome.refusals) if outcome.refusals else ""
        # Any other response might be that to a sign-in, with a token.
        response = outcome.responses[0] if len(outcome.responses) == 1 else None
        if response and not note and (not error or response.status >= 400 or robots.find_robot(self.url)):
            excerpt = build_excerpt(f"{response.status} {response.reason}", {}, response.body, secrets)
            return SendResult(response.status, error=error, request=request, response=excerpt)
        log = bounded(secrets.hide("\n".join(outcome.log_lines)))
        return SendResult(error=error, note=note, request=request, response=log)

    def _describe_refusals(self, refusals: Sequence[Refusal]) -> str:
        """Only the beginning of a mail address is shown, because not everybody who sees this may see the URL."""
        destination = self._find_destination()
        recipients = list(dict.fromkeys(str(refusal.recipient) for refusal in refusals))
        beginnings = ", ".join(f"{recipient[:_SHOWN_LETTERS_OF_ADDRESS]}…" for recipient in recipients)
        who = count(len(recipients), "recipient") + (f" ({beginnings})" if destination.mail_mode else "")
        why = explain_log(refusals[0].log_lines, self.secrets().hide, destination)
        return f"{NOT_SENT_TO_ALL} {who}: {why}"[:MAX_ERROR_LENGTH]

    def _find_destination(self) -> Destination:
        service = parse_apprise_url(self.url)
        has_ca = self.tls.ca is not None
        if get_service_name(service) == "Email":
            return Destination(service.smtp_host, service.port, service.secure_mode, has_ca=has_ca)
        return Destination(getattr(service, "host", None) or "", has_ca=has_ca)

    async def post(self, url: str, content: Mapping[str, Any], now: int, **headers: str) -> SendResult:
        """Post JSON to the service without Apprise. Errors contain what the service says."""
        tls = self.tls if parse_apprise_url(self.url).verify_certificate else TlsConfig(verify=False)
        http = replace(self.connection, timeout_s=self.timeout_s, tls=None if tls == TlsConfig() else tls)
        return await self._post_body(http, url, headers, json.dumps(content).encode(), now)

    async def _post_body(
        self, http: HttpOptions, url: str, headers: Mapping[str, str], body: bytes, now: int
    ) -> SendResult:
        headers = {**headers, "Content-Type": "application/json"}
        result = await http.send("POST", url, headers, body, self.secrets(), now)

        reason = extract_reason(result.response_body, self.secrets().hide)
        if result.error and reason:
            return replace(result, error=f"{result.error}: {reason}"[:MAX_ERROR_LENGTH])
        return result

    async def send_incidents(
        self, delivery: Delivery, incidents: Iterable[PagerIncident], send: _SendIncident
    ) -> SendResult:
        """Send the incidents of a delivery, and return the first error. The next attempt skips what was accepted."""
        accepted_threads = _ACCEPTED_BY_DELIVERY.setdefault((delivery.id, self.url), set())
        results = [SendResult()]
        for incident in incidents:
            if incident.thread in accepted_threads:
                continue
            result = await send(incident)
            results.append(result)
            if not result.error:
                accepted_threads.add(incident.thread)
            elif not result.permanent:
                break  # the service is busy or away

        first_failure = next((result for result in results if result.error), None)
        if first_failure is None:
            _ACCEPTED_BY_DELIVERY.pop((delivery.id, self.url), None)
        return first_failure or results[-1]


def _read_service_settings(
    reader: SectionReader, settings_type: type[AppriseSettings], example: str
) -> AppriseSettings | None:
    """Read the settings of a service. With options in the URL that only Apprise knows, the service is left to it."""
    reader.require("url", f"set the URL: url = {example}")
    url = reader.read("url")
    timeout_s = reader.read("timeout")
    tls = read_ca_file(reader)
    if url and tls.ca and (name := get_service_name(parse_apprise_url(url))) in _SERVICES_WITH_OWN_TLS:
        reader.error("ca", f"Apprise chooses the certificate authorities for {name} itself: remove ca")
    if not reader.is_valid:
        return None
    if advice := _advise_on_mail_url(url):
        reader.document.warning(reader.section, "url" if reader.has("url") else "url_file", advice, secret=True)

    has_options_only_apprise_knows = re.search(r"[?&](action|alias|dedup|template)=", url)
    if has_options_only_apprise_knows:
        return AppriseSettings(url, timeout_s, tls=tls)
    return settings_type(url, timeout_s, tls=tls)


def _advise_on_mail_url(url: str) -> str:
    """Return why mail to a URL that Apprise accepts won't reach everybody; "" if no reason is known."""
    service = parse_apprise_url(url)
    if get_service_name(service) != "Email":
        return ""
    if not service.smtp_host:
        return f"no mail can be sent, because no mail server is recognised: check the host, and {_ENCODE_CREDENTIALS}"
    if name := find_option_with_ignored_recipient(url, service):
        return (
            f"a recipient in {name}= is no mail address, and gets no mail: write {name}=ops@example.com,dev@example.com"
        )
    if not service.targets:
        return "no mail can be sent, because there is no recipient: set to=ops@example.com in the URL"
    return ""


def find_notifier_for_url(url: str) -> NotifierType | None:
    """Return the notifier for the service behind a URL, also if the URL could be that of a webhook."""
    if robots.find_robot(url):
        return KIND
    for name, pattern in _URL_PATTERN_BY_NOTIFIER.items():
        if re.match(f"https://{pattern}", url, re.I):
            return find_notifier_type({"type": name})
    return find_notifier_type({"url": url})


def _read_settings(reader: SectionReader) -> Any:
    """Read the settings, with the notifier that zkdash has for the service, if there is one."""
    url = reader.read("url") or ""
    if robot := robots.find_robot(url or reader.text("url")):
        return _read_robot_settings(reader, robot, url)
    for key in ("secret", "keyword"):
        if reader.has(key):
            reader.error(key, "only DingTalk and Feishu robots use it: remove it")

    notifier_type = find_notifier_for_url(url)
    if notifier_type is None or notifier_type.name in (KIND.name, DEFAULT_TYPE):
        return _read_service_settings(reader, AppriseSettings, _EXAMPLE_URL)
    return notifier_type.read(reader)


def _read_robot_settings(reader: SectionReader, robot: robots.Robot, url: str) -> AppriseSettings | None:
    secret = reader.read("secret")
    keyword = reader.read("keyword")
    if secret and robot.sign is None:
        key = "secret" if reader.has("secret") else "secret_file"
        reader.document.warning(reader.section, key, f"{robot.name} has no signatures: remove it", secret=True)
    if secret and getattr(parse_apprise_url(url), "secret", None):
        reader.error("secret", "the URL has a secret too: remove one of them")

    settings = _read_service_settings(reader, AppriseSettings, _EXAMPLE_URL)
    return settings and replace(settings, robot_secret=secret, robot_keyword=keyword)


def _parse_url(text: str, example: str) -> str:
    """Return the URL. Errors never contain any part of it, but say how it should look."""
    scheme, separator, after_scheme = text.partition("://")
    scheme = scheme.lower()
    if not separator or not text.isprintable() or " " in text:
        raise ValueError("expected one Apprise URL, such as slack://… or mailto://…, without spaces")

    service = parse_apprise_url(text)
    if _has_unencoded_credentials(after_scheme, service, scheme):
        raise ValueError(_ENCODE_CREDENTIALS)
    if service is not None:
        return text

    with_sender = f"{text}{'&' if '?' in text else '?'}{_EXAMPLE_SENDER}"
    if scheme.startswith("mailto") and parse_apprise_url(with_sender) is not None:
        raise ValueError(f"email needs a sender's address: set {_EXAMPLE_SENDER} in the URL (see {MAIL_HELP})")

    is_teams_connector = scheme == "msteams" or re.search(r"//([\w-]+\.webhook|outlook)\.office(365)?\.com/", text)
    if is_teams_connector:
        raise ValueError("Microsoft has retired connectors: create a webhook workflow in Teams and use its URL")
    if scheme == "https":
        raise ValueError("the webhook URL is incomplete: copy the whole URL")
    template = "tgram://BOT_TOKEN/CHAT_ID" if scheme == "tgram" else describe_url_format(scheme)
    if not template:
        raise ValueError(
            "Apprise doesn't support this URL scheme: use https://, or see https://appriseit.com/services/"
        )
    raise ValueError(f"invalid URL format: expected {example if example.startswith(scheme) else template}")


def _has_unencoded_credentials(after_scheme: str, service: Any, scheme: str) -> bool:
    """Return whether the user or the password seems to end early, because its signs aren't percent-encoded."""
    authority = re.split("[/?#]", after_scheme)[0]
    credentials, _, host = authority.rpartition("@")
    user, _, password = credentials.partition(":")
    password_before_delimiter = re.split("[:@]", password)[0]
    password_has_delimiters = password_before_delimiter != password

    if service is not None:
        was_password_cut_short = password_has_delimiters and service.password == unquote(password_before_delimiter)
        return bool(was_password_cut_short)

    # In "user:pass/word@host", the authority ends within the password. In "host:25/?to=a@b", it ends with a port.
    has_invalid_port = re.fullmatch(r"[^:\[]*:\d*\D.*", host) is not None
    ends_within_password = has_invalid_port and "@" in after_scheme.removeprefix(authority)
    return password_has_delimiters or "@" in user or (scheme.startswith("mailto") and ends_within_password)


def _remove_square_brackets(url: str) -> str:
    """Return the URL in a form that urlsplit accepts."""
    return re.sub(r"[\[\]]", "", url)


def define_apprise_notifier(
    name: str, description: str, example: str, settings: type[AppriseSettings], *url_patterns: str
) -> NotifierType:
    """Return a notifier for a service that Apprise knows."""
    parse = partial(_parse_url, example=example)
    options = (
        Option("url", "", parse, f"The URL, such as {example}. Required.", secret=True, from_file=True, unset=None),
        Option("timeout", "30s", partial(values.seconds, low=0.1, high=300), "Timeout per attempt, 100ms to 5m."),
        *(declared for declared in options_of(TlsConfig) if declared.key == "ca"),
    )
    read = partial(_read_service_settings, settings_type=settings, example=example)
    return NotifierType(name, description, options, read, url_patterns, settings=settings)


_DESCRIPTION = (
    "email, Slack, Telegram, DingTalk, ntfy and over a hundred more services through Apprise (see "
    "https://appriseit.com/services/). One URL per route."
)
_EXAMPLE_URL = "mailtos://user:password@mail.example.com?to=ops@example.com"
_BASE_KIND = define_apprise_notifier("apprise", _DESCRIPTION, _EXAMPLE_URL, AppriseSettings, *_RECOGNISED_URLS)
KIND = replace(
    _BASE_KIND,
    options=(*_BASE_KIND.options, robots.SECRET, robots.KEYWORD),
    read=_read_settings,
    find_successor=find_notifier_for_url,
)
