"""Generate etc/zkdash.conf from the options: python -m docs.manual.configuration, which `make fmt` runs."""

from __future__ import annotations

import ast
import importlib
import inspect
import pkgutil
import sys
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise

from zkdash import config
from zkdash.alerts import notifiers
from zkdash.config.alerts import NotifierType, notifier_types
from zkdash.config.options import Option
from zkdash.config.sections import SECTIONS

WIDTH = 100
ALERT = "alert:NAME"
HEAD = """\
# The configuration of zkdash: all options, commented out, with their defaults.
#
#   zkdash -c FILE          run zkdash with this file
#   zkdash check -c FILE    list every error in it, or what would be watched
#
# Indented lines continue a value. Instead of yes and no you can write true and false, on and off, or 1 and 0. $NAME
# and ${NAME} are environment variables, $THIS_DIR is the directory of this file, and ${section:key} is another value
# of it. docs/reference/configuration.md explains comments, quotes and lists. You can have any number of the sections
# with a NAME. This file is generated from the options in zkdash/config.
#
"""
SECTION_TEXTS = {
    "general": "Process settings.",
    "web": "The web server.",
    "access": "How users sign in. See docs/guides/access.md.",
    "grant:NAME": (
        "Permissions for signed-in users. If several grants match a user, the highest role applies, and anything that "
        "one of them denies is denied. See docs/guides/access.md."
    ),
    "sharing": "Links to a single view for people who don't sign in. See docs/guides/sharing.md.",
    "view:NAME": "A team view at /s/SECRET, without an owner or an expiry. See docs/guides/sharing.md.",
    "status:NAME": (
        "A status page at /status/NAME for people outside the team. It shows the state of clusters without paths, "
        "addresses and reasons."
    ),
    "masking": (
        "Secrets that are masked in znode data, wherever zkdash shows or exports it. See docs/reference/masking.md."
    ),
    "store": "The database for events, alerts and history.",
    "replicas": "Replicas that share a PostgreSQL database. See docs/guides/scaling.md.",
    "kubernetes": (
        "Clusters discovered in Kubernetes. They are added and removed automatically, and use [zookeeper]'s options."
        " See docs/reference/discovery.md."
    ),
    "zookeeper": (
        "Defaults for all clusters. Unless a [zookeeper:NAME] uses its servers, this section is itself a cluster, "
        "named zookeeper. If no servers are set anywhere, they are taken from $ASAB_ZOOKEEPER_SERVERS."
    ),
    "zookeeper:NAME": (
        "A cluster to watch, with the same options as [zookeeper]. NAME consists of letters, digits, - _ and . and "
        "identifies the cluster on the pages and in the API."
    ),
    "alert:NAME": "Who is notified when a cluster has a problem and when it resolves. See docs/guides/alerts.md.",
    "alerts": "Settings for all alerts.",
    "silence:NAME": (
        "Suppresses notifications for a while, such as during maintenance. You can also create silences on the pages "
        "and through the API."
    ),
    "rules": (
        "Monitoring rules for what the servers report. Each is off, or LIMIT for DURATION: it fires when the "
        "limit is exceeded for that long. LIMIT / LIMIT sets one for warning and one for critical, either of "
        "which may be off; a single LIMIT changes only the warning. [rules:CLUSTER] has the same options for a "
        "single cluster. With clusters = env=prod "
        "in it, it's for those clusters, and may have any name."
    ),
    "rule:NAME": (
        "An alert about znodes: one that is missing, has too few children, or is too old. See "
        "docs/guides/change-rules.md."
    ),
    "files:NAME": (
        "The snapshots and transaction logs of a ZooKeeper server, which users can open at any point in time. See "
        "docs/guides/files.md."
    ),
    "logging": "zkdash's own log.",
    "logging:console": "Logging to stderr.",
    "logging:file": "Logging to a file.",
    "logging:syslog": "Logging to syslog.",
    "housekeeping": "When old entries are removed from the store, once a day. Times are UTC.",
    "asab:alert:opsgenie": (
        "asab's own alert provider for Opsgenie, which [alert:NAME] with type = asab sends through."
    ),
    "asab:alert:pagerduty": (
        "asab's own alert provider for PagerDuty, which [alert:NAME] with type = asab sends through."
    ),
    "passwords": "Values to use elsewhere in this file as ${passwords:key}. Any key.",
}
"""What the reference says about each section."""
EXAMPLES = {
    "zookeeper:NAME": """\
#[zookeeper:prod]
#servers = zk1.example.com,zk2.example.com,zk3.example.com
#label = Production

#[zookeeper:kafka]
#z_path = zookeeper://kafka1:2181,kafka2:2181/kafka
#session_timeout = 6s
""",
}


def reference() -> str:
    """Return the text of etc/zkdash.conf."""
    *fixed, last = (f"[{name}]" for name, section in SECTIONS.items() if section.restart and ":" not in name)
    reload = f"SIGHUP reloads this file. Changes in {', '.join(fixed)} and {last} need a restart."
    return "\n".join((f"{HEAD}{_comment(reload)}\n", *_sections()))


def _sections() -> Iterator[str]:
    for name, section in SECTIONS.items():
        example = [EXAMPLES[name]] if name in EXAMPLES else []
        yield "\n".join([f"\n{_comment(SECTION_TEXTS[name])}", _header(name), "", *example, *_options(section.options)])
        if name == ALERT:
            yield from map(_of_type, notifier_types().values())


def _of_type(kind: NotifierType) -> str:
    first = f"\n{_comment(f'With type = {kind.name}: {kind.words}')}\n{_header(ALERT)}\n#type = {kind.name}\n"
    return "\n".join([first, *_options(kind.options)])


def _header(name: str) -> str:
    return f"#[{name}]" if name.endswith(":NAME") or name.startswith("asab:alert:") else f"[{name}]"


def described() -> Mapping[int, str]:
    """Return the texts below the fields that declare an option, by the id() of the option. Only the source has them."""
    texts = {}
    names = [
        f"{package.__name__}.{module.name}" for package in PACKAGES for module in pkgutil.iter_modules(package.__path__)
    ]
    for module in map(importlib.import_module, names):
        for definition in ast.parse(inspect.getsource(module)).body:
            for statement, text in pairwise(definition.body) if isinstance(definition, ast.ClassDef) else ():
                match statement, text:
                    case ast.AnnAssign(target=ast.Name(field)), ast.Expr(ast.Constant(str(words))):
                        metadata = getattr(module, definition.name).__dataclass_fields__[field].metadata
                        texts |= {id(declared): " ".join(words.split()) for declared in metadata.get("options", ())}
    return texts


PACKAGES = (config, notifiers)
TEXTS = described()


def words_of(option: Option) -> str:
    """Return an option's description; "" if it isn't in the reference."""
    return option.words or TEXTS.get(id(option), "")


def _options(options: Iterable[Option]) -> Iterator[str]:
    for option in options:
        if words := words_of(option):
            yield f"{_comment(words)}\n#{option.key} = {option.default}".rstrip() + "\n"
        if option.from_file:
            yield f"# A file to read {option.key} from.\n#{option.key}_file =\n"


def _comment(words: str) -> str:
    return textwrap.fill(words, WIDTH, initial_indent="# ", subsequent_indent="# ", break_on_hyphens=False)


if __name__ == "__main__":
    sys.stdout.write(reference())
