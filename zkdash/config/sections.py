"""Every section of the configuration, and the check that no section or option is misspelt."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from zkdash.common.globs import unmatched
from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.config import alerts, values
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.config.alerts import (
    AlertConfig,
    AlertingConfig,
    SilenceConfig,
    find_notifier_type,
    has_unavailable_notifier,
    notifier_types,
)
from zkdash.config.asab import ALERT_PROVIDERS, ASAB_OPTIONS, list_asab_keys
from zkdash.config.cleaning import Form
from zkdash.config.clusters import SAVED, ClusterConfig
from zkdash.config.folders import FolderConfig
from zkdash.config.ini import Document
from zkdash.config.kubernetes import KubernetesConfig
from zkdash.config.masking import MaskingConfig
from zkdash.config.options import Option, list_keys, options_of
from zkdash.config.rules import (
    CLUSTERS_OPTION,
    ZNODE_RULE,
    ZNODE_RULE_PREFIX,
    ZnodeRuleConfig,
    list_section_options,
    rule_options,
)
from zkdash.config.store import ReplicasConfig, StoreConfig
from zkdash.config.views import ViewConfig
from zkdash.config.web import SharingConfig, StatusConfig, WebConfig


@dataclass(frozen=True, slots=True)
class Section:
    """The options of a section. If `restart` is True, changes need a restart; otherwise SIGHUP applies them."""

    declared_options: tuple[Option, ...] | Callable[[], tuple[Option, ...]] = ()
    """A function if the options can't be imported yet."""
    restart: bool = False

    @property
    def options(self) -> tuple[Option, ...]:
        return self.declared_options() if callable(self.declared_options) else self.declared_options


SECTIONS: Mapping[str, Section] = {
    "general": Section(ASAB_OPTIONS["general"], restart=True),
    "web": Section(options_of(WebConfig), restart=True),
    "access": Section(options_of(AccessConfig)),
    "grant:NAME": Section(options_of(GrantConfig)),
    "sharing": Section(options_of(SharingConfig)),
    "view:NAME": Section(options_of(ViewConfig)),
    "status:NAME": Section(options_of(StatusConfig)),
    "masking": Section(options_of(MaskingConfig)),
    "store": Section(options_of(StoreConfig), restart=True),
    "replicas": Section(options_of(ReplicasConfig)),
    "kubernetes": Section(options_of(KubernetesConfig)),
    "zookeeper": Section(options_of(ClusterConfig)),
    "zookeeper:NAME": Section(),
    "alert:NAME": Section(options_of(AlertConfig)),
    "alerts": Section(options_of(AlertingConfig)),
    "silence:NAME": Section(options_of(SilenceConfig)),
    "rules": Section(list_section_options),
    "rule:NAME": Section(options_of(ZnodeRuleConfig)),
    "files:NAME": Section(options_of(FolderConfig)),
    "logging": Section(ASAB_OPTIONS["logging"], restart=True),
    "logging:console": Section(ASAB_OPTIONS["logging:console"], restart=True),
    "logging:file": Section(ASAB_OPTIONS["logging:file"], restart=True),
    "logging:syslog": Section(ASAB_OPTIONS["logging:syslog"], restart=True),
    "housekeeping": Section(ASAB_OPTIONS["housekeeping"], restart=True),
    "asab:alert:opsgenie": Section(ALERT_PROVIDERS["asab:alert:opsgenie"]),
    "asab:alert:pagerduty": Section(ALERT_PROVIDERS["asab:alert:pagerduty"]),
    "passwords": Section(),
}

_ADVICE_ON_SIGN_IN = "to let people sign in, set [access] sign_in; see /help/access"
_ADVICE_ON_METRICS = "zkdash sends its metrics nowhere, but Prometheus and others can fetch them from /metrics"
_ADVICE_BY_OTHER_SECTION = {
    "auth|users?|login|ldap|oidc|oauth2?|saml|sso": _ADVICE_ON_SIGN_IN,
    "(?:asab:)?metrics(?::.*)?|prometheus": _ADVICE_ON_METRICS,
    "asab:storage|database|db|mongo|elasticsearch": "choose SQLite or PostgreSQL with [store] url",
    "(?:ssl|tls)(?::.*)?": "for HTTPS, set cert and key in [web]; for TLS to a cluster, write tls = yes in its section",
    "clusters?(?::.*)?": "a cluster is a [zookeeper:NAME] with servers = HOST:PORT",
    "smtp|e?mail": f"to send mail, add an [alert:NAME] with {alerts.MAIL_LINE}",
    "slack|teams|discord|telegram|pagerduty|opsgenie|webhook": "add an [alert:NAME] with the receiver's url",
    "asab:doc|(?:library|sentry)(?::.*)?|tenants": "zkdash doesn't use this part of asab, so remove it",
}
"""What asab and other programs call a section, as expressions, and the nearest way in zkdash."""
_ADVICE_BY_OTHER_KEY = {
    "zookeeper": {
        "chroot|root|namespace|prefix|znode|base_path": "write the path like this: path = /kafka",
        "ssl|use_ssl|secure": "write tls = yes",
        "user|username|password|digest|identity": "write auth = USER:PASSWORD, or sasl = USER:PASSWORD",
        "kerberos|keytab|principal": "write sasl = kerberos, and name the keytab in $KRB5_CLIENT_KTNAME",
        "port|client_?port": "write the port after each server: servers = zk1:2181, zk2:2181",
        "read_?only": "remove it, because zkdash never writes to a cluster",
    },
    "web": {
        "ssl|tls|https": "write ssl after the address: listen = 0.0.0.0:2180 ssl",
        "host|port|bind|address": "write the address and the port like this: listen = 127.0.0.1:2180",
        "context_?path|prefix": "write the path like this: base_path = /zkdash",
        "user|username|password": _ADVICE_ON_SIGN_IN,
    },
    "access": {
        "user|username|password": "write sign_in = basic and users_file = FILE, then run: zkdash user add NAME -c FILE",
        "anonymous|guests?|public": "a [view:NAME] needs no sign-in; see /help/sharing",
    },
    "status:NAME": {
        "password.*|passphrase|secret|auth": "a status page has no password, but a team view can have one; "
        "see /help/status-pages#a-password",
        "hosts?|host_?name|(?:custom_)?domains?|cname|(?:public_)?url": "a proxy can serve the page under its own "
        "host name; see /help/status-pages#its-own-host-name",
    },
    "store": {"path|file|database": "write url = sqlite:///zkdash.sqlite"},
    "alert:NAME": {
        "to|e?mail(?:_to)?|recipients?|smtp.*": f"write {alerts.MAIL_LINE}",
        "webhook|endpoint": "did you mean url?",
        "proxy": "set https_proxy in the environment; only the types webhook and alertmanager have this option",
    },
    "rules": {
        "(?:zk_)?znode_count": "did you mean znodes?",
        "(?:zk_)?watch_count": "did you mean watches?",
        "(?:zk_)?(?:up|ruok|quorum_size|(?:synced_)?followers)": "did you mean server_down or followers_behind?",
        "(?:zk_)?(?:num_alive_)?connections": "no rule counts connections; connections_rejected fires at their limit",
    },
    "logging": {"file": "write the file's name as [logging:file] path"},
    "asab:metrics": {"target": _ADVICE_ON_METRICS},
}
"""What other programs call an option, as expressions, and the nearest way in zkdash, by the kind of section."""
_OTHER_NAME_FOR_SERVERS = re.compile("(?:host|connect|string|quorum|ensemble|address|node)(?:e?s)?$")
_RULES_OF_THE_CONNECTION = re.compile("lost|suspended|no[-_]answer|never[-_]connected|session[-_]replaced")


def find_section_kind(section: str) -> str:
    """Return the key in SECTIONS for a section: "grant:NAME" for "grant:ops"."""
    prefix, colon, _ = section.partition(":")
    if not colon:
        return section
    if prefix in ("zookeeper", "rules"):
        return prefix  # [rules:prod] has the same options as [rules]
    if f"{prefix}:NAME" in SECTIONS:
        return f"{prefix}:NAME"
    return section


def is_valid_section(section: str) -> bool:
    """Return whether the configuration may contain a section of this name."""
    return find_section_kind(section) in SECTIONS or section in ASAB_OPTIONS


def check_names(document: Document) -> None:
    """Add an error for each section and option that doesn't exist."""
    for section, settings in document.values.items():
        if not is_valid_section(section):
            document.error(section, "", _advise_on_section(section))
        elif section != "passwords":  # its keys can have any name
            allowed_keys = _list_allowed_keys(section, settings)
            for key in settings:
                if key not in allowed_keys:
                    document.error(section, key, _advise_on_key(section, key, allowed_keys), show=False)


def find_forms(section: str, settings: Mapping[str, str | None]) -> dict[str, Form]:
    """Return what the values of a section's options can contain, by key. `settings` are the values that are set."""
    if section == "passwords" or not is_valid_section(section):
        return dict.fromkeys(settings, Form.EXACT)

    forms = dict.fromkeys(_list_allowed_keys(section, settings), Form.WORD)
    for option in _list_options(section, settings):
        forms[option.key] = option.reads_as

    # In a [rule:NAME], the condition may contain a regular expression, in which # and ; begin no comment.
    condition = settings.get("when") or ""
    if "data matches" in condition:
        is_in_quotes = not condition.startswith("data")
        forms["when"] = Form.TEXT if is_in_quotes else Form.EXPRESSION
    return forms


def _list_options(section: str, settings: Mapping[str, str | None]) -> tuple[Option, ...]:
    """Return the options of a section. `settings` are its values, which determine the notifier type of an alert."""
    if section in ASAB_OPTIONS:
        return ASAB_OPTIONS[section]

    kind = find_section_kind(section)
    options = SECTIONS[kind].options
    if kind == "rules":
        return (*options, CLUSTERS_OPTION)
    if kind == "alert:NAME" and has_unavailable_notifier(settings):
        unknown_keys = settings.keys() - list_keys(options)
        return options + tuple(Option(key, "", str, secret=True) for key in unknown_keys)
    if kind == "alert:NAME":
        chosen_type = find_notifier_type(settings)  # None if it's misspelt: then allow the options of every type
        notifiers = [chosen_type] if chosen_type else notifier_types().values()
        for notifier in notifiers:
            options += notifier.options
    return options


def check_references(document: Document, clusters: Iterable[str]) -> None:
    """Add an error for each name of a cluster or rule in [alert:NAME] that matches nothing.

    Elsewhere, and for labels, that's a warning, because the cluster may have been removed, or be added later.
    [grant:NAME] and tags have their own warnings. `clusters` are the names of all configured clusters.
    """
    cluster_names = list(dict.fromkeys(clusters))
    labels = _list_cluster_labels(document)
    for section, settings in document.values.items():
        kind = find_section_kind(section)
        if kind not in ("alert:NAME", "silence:NAME", "status:NAME", "view:NAME", "rule:NAME", "rules"):
            continue

        if not document.has("kubernetes", "labels"):
            _split_and_check_labels(document, section, labels)
        for key, message in _find_unmatched_names(document, settings, cluster_names):
            outlives_its_cluster = key == "clusters" and document.location(section) == SAVED
            if kind == "alert:NAME" and not outlives_its_cluster:
                document.error(section, key, message)
            else:
                document.warning(section, key, message)


def _list_present_names(document: Document) -> list[str]:
    """Return the clusters that advice may offer: no former names."""
    sections = [section for section in document.values if find_section_kind(section) == "zookeeper"]
    has_only_defaults = not document.has("zookeeper", "servers") and not document.has("zookeeper", "z_path")
    return [section.rpartition(":")[2] for section in sections if section != "zookeeper" or not has_only_defaults]


def _list_cluster_labels(document: Document) -> list[str]:
    labels = []
    for section, settings in document.values.items():
        if find_section_kind(section) == "zookeeper":
            name = section.rpartition(":")[2]
            labels.append(settings.get("label") or name)
    return labels


def _find_unmatched_names(
    document: Document, settings: Mapping[str, str | None], clusters: list[str]
) -> Iterator[tuple[str, str]]:
    """Yield the key and a message for each pattern in a section that matches no cluster or rule."""
    rules = [*rule_options(), *alerts.STATE_RULES, ZNODE_RULE]

    selector = settings.get("clusters") or ""
    for pattern in [] if has_tag_syntax(selector) else values.words(selector):
        if unmatched([pattern], clusters, "cluster"):
            yield "clusters", unmatched([pattern], _list_present_names(document), "cluster")

    for pattern in values.words(settings.get("rules") or ""):
        if message := _advise_on_rule_pattern(document, pattern.removeprefix("!") or pattern, rules):
            yield "rules", message

    for pattern in values.words(settings.get("on") or ""):
        if not pattern.islower():
            continue  # the option's parser checks LOST and the like
        if message := _advise_on_trigger(document, pattern, [*rules, *alerts.NON_RULE_TRIGGERS]):
            yield "on", message


def _advise_on_trigger(document: Document, pattern: str, triggers: list[str]) -> str:
    """Return what to write in `on` in place of a pattern that matches nothing; "" if it matches."""
    message = _advise_on_rule_pattern(document, pattern, triggers)
    if message and pattern.startswith("!"):
        return "this option has no exceptions: list what the route should get"
    if message and ZNODE_RULE_PREFIX + pattern in document.values:
        return f"{message}. With the defaults, that's on = {', '.join(alerts.TRIGGERS)}, {ZNODE_RULE}"
    return message


def _advise_on_rule_pattern(document: Document, pattern: str, rules: list[str]) -> str:
    """Return what to write in place of a pattern that matches no rule; "" if it matches one."""
    message = unmatched([pattern], rules, "rule")
    if message and ZNODE_RULE_PREFIX + pattern in document.values:
        return f"{pattern} matches no rule: write {ZNODE_RULE}, which stands for every [rule:NAME]"
    return message


def _split_and_check_labels(document: Document, section: str, labels: list[str]) -> None:
    """Warn of a label that no cluster has. A line may list several, unless it's itself a label."""
    settings = document.values[section]
    lines = [line for line in (settings.get("label") or "").split("\n") if line]
    if not unmatched(lines, labels, "label"):
        return

    # A line that is no cluster's label may be a list of labels.
    parts = []
    for line in lines:
        parts += [part for part in re.split(r"[\s\"']*[,;][\s\"']*", line) if part]
    if message := unmatched(parts, labels, "label"):
        document.warning(section, "label", message)
        parts += lines  # a cluster that comes later may have the whole line as its label
    settings["label"] = "\n".join(parts)


def _list_allowed_keys(section: str, settings: Mapping[str, str | None]) -> frozenset[str]:
    keys = list_keys(_list_options(section, settings))
    if section in ASAB_OPTIONS:
        keys |= list_asab_keys(section)
    return keys


def _advise_on_section(section: str) -> str:
    """Return what to write in place of a section that doesn't exist."""
    if f"{section}:NAME" in SECTIONS:
        return f"it needs a name: [{section}:NAME]"
    if section == "DEFAULT":
        return "unknown section; settings for all clusters belong in [zookeeper]"

    if advice := _find_advice(_ADVICE_BY_OTHER_SECTION, section.lower()):
        return f"unknown section; {advice}"

    first_word, _, rest = section.partition(" ")
    if f"{first_word}:NAME" in SECTIONS:
        return f"write a colon before the name: [{first_word}:{rest.strip()}]"

    prefix, colon, name = section.partition(":")
    prefixes = ["zookeeper", "alert", "silence", "grant", "rules", "logging"] if colon else list(SECTIONS)
    similar = difflib.get_close_matches(prefix.lower(), prefixes, 1)
    if similar and ":" not in similar[0]:
        return f"unknown section; did you mean [{similar[0]}{colon}{name}]?"

    all_sections = ", ".join(f"[{kind}]" for kind in SECTIONS)
    return f"unknown section; allowed: {all_sections}"


def _advise_on_key(section: str, key: str, allowed_keys: frozenset[str]) -> str:
    """Return what to write in place of an option that doesn't exist."""
    kind = find_section_kind(section)
    if kind == "rules" and _RULES_OF_THE_CONNECTION.fullmatch(key):
        return "this rule can't be changed; to mute it, remove it from the route's on option, or silence it"

    if advice := _suggest_other_key(kind, key, allowed_keys):
        return f"unknown option; {advice}"
    if where_it_belongs := _describe_where_key_belongs(kind, key):
        return f"unknown option here; it belongs {where_it_belongs}"

    if kind in SECTIONS and kind != "alert:NAME":
        allowed_keys = list_keys(SECTIONS[kind].options) or allowed_keys  # without asab's undocumented ones
    return f"unknown option; allowed: {', '.join(sorted(allowed_keys))}"


def _find_advice(advice_by_names: Mapping[str, str], name: str) -> str:
    """Return the advice whose expression matches a name; "" if none does."""
    return next((advice for names, advice in advice_by_names.items() if re.fullmatch(names, name)), "")


def _suggest_other_key(kind: str, key: str, allowed_keys: frozenset[str]) -> str:
    """Return advice for a key that is misspelt, or that other programs use; otherwise ""."""
    if advice := _find_advice(_ADVICE_BY_OTHER_KEY.get(kind, {}), key):
        return advice
    if similar := difflib.get_close_matches(key, sorted(allowed_keys), 1):
        return f"did you mean {similar[0]}?"
    if kind == "zookeeper" and _OTHER_NAME_FOR_SERVERS.search(key):
        return "did you mean servers?"
    return ""


def _describe_where_key_belongs(kind: str, key: str) -> str:
    """Return where a key belongs, such as "in [web]" or "to type = command"; "" if that isn't known."""
    if key in ("enabled", "path"):  # in each section, these mean something else
        return ""
    if kind == "alert:NAME":
        types = [notifier.name for notifier in notifier_types().values() if key in list_keys(notifier.options)]
        if types:
            return f"to type = {' or '.join(types)}"

    sections = [name for name, section in SECTIONS.items() if key in list_keys(section.options)]
    return "in " + " or ".join(f"[{name}]" for name in sections) if sections else ""
