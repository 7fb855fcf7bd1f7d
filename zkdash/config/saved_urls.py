"""Which receivers' URLs may be saved. Apprise reads files for some options, and some of its services run programs.

tests/config/test_saved_urls.py compares these lists with the installed Apprise.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
import socket
from collections.abc import Iterator
from urllib.parse import unquote

from zkdash.common import plugins
from zkdash.config.alerts import DEFAULT_TYPE, MAIL_LINE, NotifierType, find_notifier_type, notifier_types

SCHEMES = frozenset({
    "http", "https", "mailto", "mailtos",
    # chats
    "dingtalk", "discord", "feishu", "gchat", "gotify", "gotifys", "lark", "matrix", "matrixs", "mmost", "mmosts",
    "ntfy", "ntfys", "pover", "rocket", "rockets", "slack", "tgram", "webex", "wecombot", "workflow", "workflows",
    "wxteams", "zoom", "zulip",
    # pagers
    "firehydrant", "goalert", "goalerts", "ilert", "incidentio", "jira", "opsgenie", "pagerduty", "pagertree", "signl4",
    "splunk", "squadcast", "victorops",
})  # fmt: skip
OPTIONS = frozenset({
    "access_token", "action", "api-version", "auth", "avatar_url", "bcc", "botname", "cc", "channel", "class", "entity",
    "environmentid", "environmentname", "flags", "from", "group", "hsreq", "key", "mode", "name", "pass", "ping",
    "priority", "region", "reply", "secret", "severity", "sig", "smtp", "sp", "sv", "tags", "tenantid", "thread",
    "thread_id", "to", "token", "topic", "tts", "user",
})  # fmt: skip
"""What may follow the ? of a URL that Apprise reads. They're compared undecoded, so no encoding can hide another."""
_DETAIL = re.compile(r"\+[\w.-]+")
"""A pager's detail or a mail's header, such as +team. Apprise keeps these apart from its options."""
_SCHEME_WITHOUT_HOST = "tgram"
"""Its bots have numbers, which look like addresses."""
_METADATA_HOSTS = ("metadata.google.internal", "fd00:ec2::254")
_NETWORKS_AROUND_IPV4 = tuple(map(ipaddress.IPv6Network, ("::/96", "::ffff:0:0/96", "64:ff9b::/96")))
_NEEDS_FILE = "can only be used in a configuration file"


def find_url_problem(url: str) -> str:
    """Return what to tell the user, without any part of the URL; "" if it may be saved. Looks up no names."""
    scheme, separator, rest = url.partition("://")
    scheme = scheme.lower()
    if "@" in url and (not separator or scheme in ("smtp", "smtps")):
        return f"to send email, name your mail server too: {MAIL_LINE.removeprefix('url = ')}"
    if not separator or not rest:
        return "enter a whole URL, such as https://hooks.example.com/zkdash"
    if not url.isascii() or not url.isprintable() or re.search(r"[ \\]|[,;]\w+://", url):
        return "enter one URL, and write spaces and special characters as %XX"
    if scheme not in SCHEMES:
        return f"this kind of URL is unknown, or {_NEEDS_FILE}"

    notifiers = list(_list_notifiers(url))
    if not all(map(_is_built_in, notifiers)):
        return f"a plugin handles this URL, so it {_NEEDS_FILE}"

    is_webhook = notifiers[-1].name == DEFAULT_TYPE  # it passes its query on
    options = [] if is_webhook else list(_split_options(scheme, rest))
    if not all(name in OPTIONS or _DETAIL.fullmatch(name) for name, _value in options):
        advice = ". Write the recipients as to=, and the sender as from=" if scheme.startswith("mailto") else ""
        return f"an option after the ? {_NEEDS_FILE}{advice}"

    # A mail's server may also follow from smtp= or user=.
    addresses = [re.split("[/?]", rest)[0], *(value for name, value in options if name in ("smtp", "user", "from"))]
    if scheme != _SCHEME_WITHOUT_HOST and any(map(_names_link_local_host, addresses)):
        return f"a link-local address {_NEEDS_FILE}, because clouds serve their credentials there"
    return ""


def _list_notifiers(url: str) -> Iterator[NotifierType]:
    """Yield the notifier that the URL selects, and then the one that this passes it on to."""
    notifier = find_notifier_type({"url": url}) or notifier_types()[DEFAULT_TYPE]
    yield notifier
    if notifier.find_successor and (successor := notifier.find_successor(url)):
        yield successor


def _is_built_in(notifier: NotifierType) -> bool:
    return any(each.is_built_in and each.name == notifier.name for each in plugins.load_plugins(plugins.NOTIFIERS))


def _split_options(scheme: str, after_scheme: str) -> Iterator[tuple[str, str]]:
    """Yield whatever Apprise may take for an option's name and value, also after a #, or after a robot's token."""
    _address, *query = re.split("[?&]" if scheme.startswith("http") else "[?]", after_scheme, maxsplit=1)
    for option in filter(None, re.split("[?&;]", "".join(query))):
        name, equals, value = option.partition("=")
        is_further_recipient = not equals and "@" in unquote(option)
        if not is_further_recipient:
            yield name.lower(), value


def _names_link_local_host(address: str) -> bool:
    """Parsers disagree about the host in USER@HOST@HOST and HOST#HOST, so each part counts."""
    for part in re.split(r"[@#/?\\<>\s]", unquote(address).lower()):
        bracketed = re.match(r"\[([^]]*)", part)
        if any(map(_is_link_local, [bracketed[1]] if bracketed else [part, part.partition(":")[0]])):
            return True
    return False


def _is_link_local(host: str) -> bool:
    with contextlib.suppress(UnicodeError):
        host = host.encode("idna").decode()  # which has other digits and dots too
    host = host.partition("%")[0].rstrip(".")
    with contextlib.suppress(OSError, ValueError):  # also 2852039166, 0xa9.0376.1 and so on
        return ipaddress.IPv4Address(socket.inet_aton(host)).is_link_local
    try:
        ipv6 = ipaddress.IPv6Address(host)
    except ValueError:
        return host in _METADATA_HOSTS

    has_ipv4 = any(ipv6 in network for network in _NETWORKS_AROUND_IPV4)
    ipv4 = ipaddress.IPv4Address(ipv6.packed[-4:]) if has_ipv4 else ipv6.sixtofour
    return (ipv4 or ipv6).is_link_local or str(ipv6) in _METADATA_HOSTS
