"""Make one attempt with Apprise. The library blocks, so it runs on a separate thread."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Hashable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from html import escape
from typing import Any

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import (
    Message,
    has_recurred,
    is_unwatched,
    robots,
)
from zkdash.alerts.notifiers.apprise_library import (
    LOG_CAPTURE,
    can_resolve_incidents,
    find_thread_attribute,
    get_service_name,
    parse_apprise_url,
)
from zkdash.alerts.notifiers.apprise_recipients import Recipients, Refusal
from zkdash.alerts.notifiers.apprise_requests import Amendment, Response, hold_requests, intercept_requests
from zkdash.alerts.notifiers.apprise_tls import verify_with
from zkdash.alerts.notifiers.mentions import (
    amend_for_mattermost,
    amend_for_slack,
    defuse_mentions,
    defuse_robot_mentions,
)
from zkdash.alerts.notifiers.text import (
    PagerIncident,
    build_pager_incidents,
    cut,
    escape_markdown,
    extract_paragraphs,
    fit_paragraphs,
)
from zkdash.config.alerts import SEVERITIES
from zkdash.config.clusters import TlsConfig

_MAX_WORKER_THREADS = 16
"""The maximum number of concurrent attempts. One that has timed out keeps its thread until the library returns."""
_FREE_WORKER_THREADS = threading.Semaphore(_MAX_WORKER_THREADS)
_NOTIFY_TYPE_BY_KIND_OR_SEVERITY = {
    "resolved": "success",
    "test": "info",
    "critical": "failure",
    "warning": "warning",
    "info": "info",
}
_MAX_BODY_BYTES_BY_SERVICE = {"Ntfy": 4096}
"""Limits in bytes that Apprise doesn't respect. ntfy turns longer texts into attachments."""
_DEFAULT_MAX_TITLE_BYTES = 250
_MAX_TITLE_BYTES = 500
"""In bytes. In the header of a mail, each takes more, and all of them have to fit into a line of 998."""
_MAX_PREVIEW_LENGTH = 250
_SERVICES_WITHOUT_THROTTLE = ("CUPS", "DeltaChat", "Streamlabs")
"""Services to which Apprise sends without saying so before."""
_SERVICES_CLOSED_BY_SUCCESS = ("Jira", "Opsgenie", "PagerTree", "SIGNL4", "Splunk")
"""Like the services that have a key `dedup`, they only close an incident for Apprise's type "success"."""


_MARKDOWN_SERVICES = ("GoAlert", "Guilded", "ILert", "IncidentIO", "Mattermost", "Revolt", "WebexTeams")
_PLAIN_TEXT_SERVICES = ("Matrix", "NextcloudTalk", "RocketChat", "Zulip")
_ESCAPE_BY_SERVICE: Mapping[str, Callable[[str], str]] = {
    "Telegram": partial(escape, quote=False),
    **dict.fromkeys(_MARKDOWN_SERVICES, lambda text: defuse_mentions(escape_markdown(text))),
    **dict.fromkeys(_PLAIN_TEXT_SERVICES, defuse_mentions),
}
"""How to write plain text for services for which Apprise doesn't escape it, or escapes too much."""


@dataclass(frozen=True, slots=True)
class AttemptSettings:
    url: str = field(repr=False)
    tls: TlsConfig = field(default_factory=TlsConfig, kw_only=True)
    robot_secret: bytes | None = field(default=None, repr=False, kw_only=True)
    robot_keyword: str = field(default="", kw_only=True)


@dataclass(frozen=True, slots=True)
class Outcome:
    log_lines: Sequence[str]
    responses: Sequence[Response] = ()
    is_accepted: bool = False
    refusals: Sequence[Refusal] = ()
    """Those recipients of an accepted message who will never get it."""


async def run_in_thread(work: Callable[[], Outcome]) -> Outcome:
    """Return the result of `work`, which runs on a thread that doesn't block the exit of the process."""
    if not _FREE_WORKER_THREADS.acquire(blocking=False):
        return Outcome([f"{_MAX_WORKER_THREADS} earlier attempts are still running"])
    future_result: Future[Outcome] = Future()

    def run() -> None:
        future_result.set_running_or_notify_cancel()  # a caller that stops waiting can't cancel it from now on
        try:
            result = work()
        except Exception as error:
            result = Outcome([f"Apprise failed: {type(error).__name__}"])
        _FREE_WORKER_THREADS.release()
        future_result.set_result(result)

    threading.Thread(target=run, name="zkdash: apprise", daemon=True).start()
    return await asyncio.wrap_future(future_result)


def notify(
    settings: AttemptSettings, delivery: Delivery, message: Message, now: int, accepted: set[Hashable]
) -> Outcome:
    """Send a message to those who don't have it yet. For `accepted` see Recipients."""
    service = parse_apprise_url(settings.url)
    if service is None:
        return Outcome(["Apprise rejected the URL"])
    if service.verify_certificate:  # otherwise, Apprise would turn off verification in a context that routes share
        verify_with(settings.tls)
    log_lines = LOG_CAPTURE.start_capturing()
    responses = intercept_requests(_choose_amendment(settings, service, message, now))

    # Apprise calls `throttle` before each request.
    request_count = 0
    throttle = service.throttle

    def count_and_throttle(*args: Any, **kwargs: Any) -> None:
        nonlocal request_count
        throttle(*args, **kwargs)
        request_count += 1

    service.throttle = count_and_throttle

    notify_type = _choose_notify_type(service, delivery, message)
    thread_attribute = find_thread_attribute(service)
    had_recipients = bool(accepted)
    recipients = Recipients(service, accepted, log_lines, responses)
    results = []
    for incident in _fit_to_service(settings, service, delivery, message):
        if thread_attribute:
            setattr(service, thread_attribute, incident.thread)
        recipients.thread = incident.thread
        is_accepted = _notify_incident(service, incident, notify_type)
        while not is_accepted and recipients.give_up_refused():
            is_accepted = _notify_incident(service, incident, notify_type)
        results.append(is_accepted)
    if not all(results):
        return Outcome(log_lines, responses)
    are_requests_counted = get_service_name(service) not in _SERVICES_WITHOUT_THROTTLE
    if are_requests_counted and request_count == 0 and not had_recipients:
        return Outcome(["Apprise sent nothing"])
    return Outcome(log_lines, responses, is_accepted=True, refusals=list(recipients.given_up.values()))


def write_bodies(url: str, delivery: Delivery, message: Message, now: int) -> list[tuple[PagerIncident, list[bytes]]]:
    """Return each incident, and the bodies that Apprise would post to a service for it. Nothing is sent."""
    settings = AttemptSettings(url)
    service = parse_apprise_url(url)
    service.throttle = lambda *_args, **_kwargs: None  # it would pause between the requests

    notify_type = _choose_notify_type(service, delivery, message)
    thread_attribute = find_thread_attribute(service)
    written = []
    for incident in _fit_to_service(settings, service, delivery, message):
        if thread_attribute:
            setattr(service, thread_attribute, incident.thread)
        written.append((incident, hold_requests(_choose_amendment(settings, service, message, now))))
        _notify_incident(service, incident, notify_type)
    return written


def _choose_amendment(settings: AttemptSettings, service: Any, message: Message, now: int) -> Amendment | None:
    if robot := robots.find_robot(settings.url):
        return partial(robots.amend_request, robot=robot, secret=settings.robot_secret, now=now)

    mentions = message["data"].get("mentions", ())
    match get_service_name(service):
        case "Slack":
            return partial(amend_for_slack, title=cut(message["data"]["title"], _MAX_PREVIEW_LENGTH), mentions=mentions)
        case "Mattermost" if mentions:
            return partial(amend_for_mattermost, mentions=mentions)
    return None


def _fit_to_service(
    settings: AttemptSettings, service: Any, delivery: Delivery, message: Message
) -> list[PagerIncident]:
    """Return what to send: an incident for each thread if the service keeps incidents, else one without a thread."""
    name = get_service_name(service)
    escape_text = _ESCAPE_BY_SERVICE.get(name, str)
    is_robot = robots.find_robot(settings.url) is not None
    defuse: Callable[[str], str] = defuse_robot_mentions if is_robot else str
    if name == "Slack" and service.use_blocks:  # in a block, a plain @here counts too
        defuse = defuse_mentions
    ending = f"\n{settings.robot_keyword}" if settings.robot_keyword else ""

    def count_bytes(text: str) -> int:
        text = escape_text(defuse(text))
        return len(robots.encode_json(text) if is_robot else text.encode())

    title = cut(
        message["data"]["title"], min(service.title_maxlen or _DEFAULT_MAX_TITLE_BYTES, _MAX_TITLE_BYTES), count_bytes
    )
    bytes_after_title = _MAX_BODY_BYTES_BY_SERVICE.get(name, service.body_maxlen) - count_bytes(title + ending)
    max_bytes = bytes_after_title * 9 // 10  # the rest is for Apprise's own escaping

    if can_resolve_incidents(service):
        return build_pager_incidents(delivery, message, max_bytes, count_bytes)
    text = fit_paragraphs(extract_paragraphs(message["data"]), max_bytes, count_bytes)
    return [PagerIncident(thread="", title=defuse(title), text=defuse(text) + ending, severity="")]


def _notify_incident(service: Any, incident: PagerIncident, notify_type: str) -> bool:
    import apprise

    service.overflow_mode = apprise.OverflowMode.SPLIT
    sender = apprise.Apprise(asset=service.asset)
    sender.add(service)

    escape_text = _ESCAPE_BY_SERVICE.get(get_service_name(service))
    if escape_text is None:  # Apprise escapes it
        return bool(sender.notify(incident.text, incident.title, notify_type, body_format="text"))
    return bool(sender.notify(escape_text(incident.text), escape_text(incident.title), notify_type, body_format=None))


def _choose_notify_type(service: Any, delivery: Delivery, message: Message) -> str:
    """Return Apprise's word for the severity, which many services show as a colour."""
    is_closed_by_success = hasattr(service, "dedup") or get_service_name(service) in _SERVICES_CLOSED_BY_SUCCESS
    if is_unwatched(message) and not is_closed_by_success:
        return "info"
    if delivery.kind.value in _NOTIFY_TYPE_BY_KIND_OR_SEVERITY and (is_closed_by_success or not has_recurred(message)):
        return _NOTIFY_TYPE_BY_KIND_OR_SEVERITY[delivery.kind.value]
    severities = {incident["severity"] for incident in message["data"]["incidents"]}
    return next(
        (_NOTIFY_TYPE_BY_KIND_OR_SEVERITY[severity] for severity in SEVERITIES if severity in severities), "warning"
    )
