"""The configuration: load() reads INI files, the environment and the command line.

Every call reads everything again, so that SIGHUP works. All errors are reported together in one ConfigError.
No other package uses asab.Config or reads options from the environment. `SourceWatch` reloads the configuration
when included files, servers in DNS or clusters in Kubernetes change. When a file that an option names changes, such as
url_file, `reload_named_files` applies only that.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.config import values
from zkdash.config.access import AccessConfig, read_access
from zkdash.config.alerts import ALERT_PREFIX, AlertConfig, AlertingConfig, SilenceConfig, read_routes, read_silences
from zkdash.config.asab import read_asab_options
from zkdash.config.certificates import warn_of_unusable_ca_variables
from zkdash.config.clusters import (
    KUBERNETES,
    SAVED,
    ClusterConfig,
    add_command_line_clusters,
    read_clusters,
    read_defaults_for_trials,
)
from zkdash.config.discovery import Answers, look_up_servers, resolve_srv_records
from zkdash.config.displaced import add_displaced_clusters, restore_section_of_unnamed
from zkdash.config.doubtful_lines import protect_access, protect_masks
from zkdash.config.effects import warn_of_lost_protection
from zkdash.config.folders import FolderConfig, read_folder_configs
from zkdash.config.includes import Includes, read_file_states
from zkdash.config.ini import ConfigError, ConfigProblem, Document
from zkdash.config.kubernetes import KUBERNETES_POLL_INTERVAL_S, Kubernetes, add_listed_clusters, read_kubernetes
from zkdash.config.masking import MaskingConfig, read_masking
from zkdash.config.named_files import FileContents, LastValid, NamedFiles, read_content
from zkdash.config.options import read_section
from zkdash.config.rule_sections import read_rules
from zkdash.config.rules import RulesConfig, ZnodeRuleConfig, default_rule_settings, read_znode_rules
from zkdash.config.saved import Saved, Sections
from zkdash.config.saved_sections import add_saved_sections, build_with_saved, find_saved
from zkdash.config.sections import SECTIONS, check_names, check_references, is_valid_section
from zkdash.config.selections import warn_of_surprising_selections
from zkdash.config.sign_in_file import find_installation, override_listen, read_with_sign_in
from zkdash.config.store import ReplicasConfig, StoreConfig, find_state_folder, read_store
from zkdash.config.tag_trust import check_included_views, check_overridden_access, mark_untrusted_clusters
from zkdash.config.web import SharingConfig, WebConfig, read_sharing, read_web

L = get_logger(__name__)
FILE_POLL_INTERVAL_S = 2.0
"""How often to check included and named files. They are reloaded once they haven't changed between two checks."""
DNS_POLL_INTERVAL_S = 30.0
"""How often to query DNS."""
_INCLUDED_TEXTS = "included texts"
"""The key in LastValid of what the included files had in the last valid configuration."""
SAVED_SECTIONS = "saved sections"
"""The same for what was saved in the browser."""
_SIGN_IN_FILES = "sign-in files"


class Origin:
    """What a configuration was made from, so that it can be made again without reading the INI files."""

    def __init__(self, inputs: _Inputs, document: Document) -> None:
        self.build_with = partial(_build_with_saved, inputs)
        self.places = {section: document.location(section) for section in document.values}
        self.displaced_sections = frozenset(document.displaced_sections)
        self.warnings = tuple(document.warnings)
        self.load_again = inputs.load_again
        self.installation = find_installation(document, inputs.environ)
        self.main_texts = document.main_texts
        self.named_files = document.named_files
        self.ignored_changes = tuple(dict.fromkeys(map(str, document.ignored_changes)))


@dataclass(frozen=True, slots=True)
class Config:
    """The whole configuration.

    `files` are all files that were read, including `includes`. `warnings` are lines about accepted values that
    should be written differently; `warning_places` only name their files, lines and options, for people who may not see
    all paths. `asab` are asab's own options as (section, key, value); see asab.hand_over().
    `kubernetes` has the clusters that Kubernetes lists now; `clusters` has those that it listed when this was read,
    and `kubernetes_names` are their names.
    """

    clusters: tuple[ClusterConfig, ...]
    web: WebConfig
    store: StoreConfig
    access: AccessConfig = field(default_factory=AccessConfig)
    sharing: SharingConfig = field(default_factory=SharingConfig)
    masking: MaskingConfig = field(default_factory=MaskingConfig)
    alerts: tuple[AlertConfig, ...] = ()
    alerting: AlertingConfig = field(default_factory=AlertingConfig)
    silences: tuple[SilenceConfig, ...] = ()
    rules: RulesConfig = field(default_factory=lambda: RulesConfig(default_rule_settings(), {}))
    znode_rules: tuple[ZnodeRuleConfig, ...] = ()
    folders: tuple[FolderConfig, ...] = ()
    replicas: ReplicasConfig = field(default_factory=ReplicasConfig)
    kubernetes: Kubernetes = field(default_factory=Kubernetes, compare=False)
    files: tuple[Path, ...] = ()
    listen_argument: str = field(default="", compare=False)
    includes: Includes = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    warning_places: tuple[str, ...] = field(default=(), compare=False)
    asab: tuple[tuple[str, str, str], ...] = field(default=(), repr=False)
    defaults_for_trials: ClusterConfig = field(default=ClusterConfig(""), compare=False, repr=False)
    origin: Origin | None = field(default=None, compare=False, repr=False)
    kubernetes_names: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    saved: Saved = field(default_factory=Saved, compare=False, repr=False)

    def may_have_cluster(self, name: str) -> bool:
        """Return whether a missing cluster may be back once its source works again. Then it wasn't removed."""
        return self.kubernetes.may_have(name) or self.saved.may_lack_cluster(name)


def load(
    files: Iterable[Path],
    environ: Mapping[str, str],
    clusters_from_command_line: Iterable[str] = (),
    *,
    listen: str | None = None,
    store_url: str | None = None,
    dns: Answers | None = None,
    kubernetes: Kubernetes | None = None,
    last_valid: LastValid | None = None,
) -> Config:
    """Read the whole configuration. The only exception it raises is ConfigError, which contains all errors.

    `clusters_from_command_line` are "NAME=HOST:PORT,HOST:PORT/PATH"; `listen` and `store_url` override the files. `dns`
    contains the last known answers from DNS and is updated; `kubernetes` has those from Kubernetes, and `last_valid`
    the values of the files that options name.
    """
    files = tuple(files)
    last_valid = {} if last_valid is None else last_valid
    document = read_with_sign_in(
        files, environ, store_url, last_valid.get(_INCLUDED_TEXTS), last_valid.get(_SIGN_IN_FILES)
    )
    check_names(document)

    cluster_arguments = tuple(clusters_from_command_line)
    if listen is not None:
        override_listen(document, listen)
    if store_url is not None:
        document.override("store", "url", store_url, source="--store")
    add_command_line_clusters(document, cluster_arguments)

    inputs = _Inputs(
        document=document,
        environ=dict(environ),
        cluster_arguments=cluster_arguments,
        listen_argument=listen or "",
        dns={} if dns is None else dns,
        kubernetes=kubernetes or Kubernetes(),
        load_again=partial(load, files, environ, cluster_arguments, listen=listen, store_url=store_url),
    )
    previous = last_valid.get(SAVED_SECTIONS)
    config = _build_with_saved(inputs, find_saved(document, environ, previous), NamedFiles(last_valid))

    if config.origin:
        config.origin.named_files.forget_unused()
    last_valid[_INCLUDED_TEXTS] = document.included_texts
    last_valid[_SIGN_IN_FILES] = document.sign_in_files
    last_valid[SAVED_SECTIONS] = config.saved.valid_sections
    return config


def reload_named_files(running: Config, contents: FileContents) -> Config:
    """Return the running configuration with new contents of the files that its options name. Raises ConfigError.

    The INI files aren't read, so edits that nobody has signalled are neither applied nor in the way. This blocks.
    """
    if running.origin is None:
        return running
    return running.origin.build_with(
        running.saved, NamedFiles(running.origin.named_files.last_valid, contents), running
    )


@dataclass(frozen=True, slots=True, repr=False)
class _Inputs:
    document: Document
    environ: Mapping[str, str]
    cluster_arguments: tuple[str, ...]
    listen_argument: str
    dns: Answers
    kubernetes: Kubernetes
    load_again: Callable[..., Config]


def _build_with_saved(inputs: _Inputs, saved: Saved, named_files: NamedFiles, running: Config | None = None) -> Config:
    def build(sections: Sections) -> Config:
        return _build_config(inputs, sections, NamedFiles(named_files.last_valid, named_files.contents), running)

    return build_with_saved(saved, build, inputs.environ)


def _build_config(inputs: _Inputs, saved: Sections, named_files: NamedFiles, running: Config | None) -> Config:
    """Read all sections. `running` is what the same inputs gave before.

    Its users, store and logging are kept, so that a problem with their files can't hold up a new secret.
    """
    document = copy.deepcopy(inputs.document)  # reading the sections changes it
    document.named_files = named_files
    add_saved_sections(document, saved)
    environ = inputs.environ
    kubernetes = inputs.kubernetes
    add_displaced_clusters(document, environ)

    kubernetes_settings = read_kubernetes(document)
    if not document.errors:
        listed_clusters = kubernetes.read(kubernetes_settings, find_state_folder(environ))
        add_listed_clusters(document, listed_clusters, kubernetes_settings)
        for key, reason in kubernetes.ignored_changes.items():
            document.note_ignored_change("kubernetes", key, reason)

    clusters = mark_untrusted_clusters(document, read_clusters(document, environ))
    identities = [cluster.identity for cluster in clusters]
    cluster_names = [name for cluster in clusters for name in (cluster.name, *cluster.former_names)]
    cluster_names.extend(_find_possible_cluster_names(document, inputs.cluster_arguments))
    check_references(document, cluster_names)
    check_overridden_access(document)
    check_included_views(document)

    config = Config(
        clusters=clusters,
        defaults_for_trials=read_defaults_for_trials(document),
        web=read_web(document),
        store=running.store if running else read_store(document, environ),
        access=read_access(document, identities, cluster_names, running.access.users if running else None),
        sharing=read_sharing(document),
        masking=read_masking(document),
        alerts=_read_routes_again(document, running.alerts) if running else read_routes(document),
        alerting=read_section(document, "alerts", AlertingConfig),
        silences=read_silences(document),
        rules=read_rules(document, clusters, cluster_names),
        znode_rules=read_znode_rules(document),
        folders=read_folder_configs(document, cluster_names),
        replicas=read_section(document, "replicas", ReplicasConfig),
        kubernetes=kubernetes,
        kubernetes_names=frozenset(each.name for each in clusters if document.location(each.section) == KUBERNETES),
        files=tuple(document.files),
        listen_argument=inputs.listen_argument,
        includes=document.includes,
        asab=running.asab if running else read_asab_options(document),
    )
    if document.errors:
        raise ConfigError(_sort_errors(document), document.includes)

    warn_of_surprising_selections(document, config)
    warn_of_lost_protection(document, config)
    warn_of_unusable_ca_variables(document, environ, has_routes=bool(config.alerts))
    return replace(
        config,
        access=protect_access(document, config.access, clusters),
        masking=protect_masks(document, config.masking, clusters),
        clusters=resolve_srv_records(restore_section_of_unnamed(document, clusters), inputs.dns),
        warnings=tuple(dict.fromkeys(map(str, document.warnings))),
        warning_places=tuple(dict.fromkeys(warning.where for warning in document.warnings)),
        origin=Origin(inputs, document),
    )


def _read_routes_again(document: Document, running: Iterable[AlertConfig]) -> tuple[AlertConfig, ...]:
    """Keep each route that has become invalid as it is. A notifier may refuse a value that its option accepts."""
    valid_by_name = {route.name: route for route in read_routes(document)}
    for error in list(document.errors):
        if error.section.startswith(ALERT_PREFIX) and document.location(error.section) != SAVED:
            document.errors.remove(error)
            document.note_ignored_change(error.section, error.key, error.allowed)
    route_by_name = {route.name: route for route in running} | valid_by_name
    names = [section.removeprefix(ALERT_PREFIX) for section in document.list_sections(ALERT_PREFIX)]
    return tuple(route_by_name[name] for name in names if name in route_by_name)


def needs_restart(old: Config, new: Config) -> list[str]:
    """Return the changed sections that require a restart, because SIGHUP can't apply them."""
    # A reload applies these options. If public_url gets another path, base_path differs too.
    reloaded_options = ("components", "editor", "embed_in", "hosts", "public_url", "releases", "save_in_browser")
    new = replace(new, web=replace(new.web, **{name: getattr(old.web, name) for name in reloaded_options}))
    changed_asab_options = set(old.asab) ^ set(new.asab)
    changed = {section for section, _key, _value in changed_asab_options}
    for name, section in SECTIONS.items():
        if section.restart and getattr(old, name, None) != getattr(new, name, None):
            changed.add(name)
    return sorted(changed)


def _find_possible_cluster_names(document: Document, arguments: Iterable[str]) -> Iterator[str]:
    """Yield every possible cluster name, even from invalid sections, so that references to it cause no more errors.

    If Kubernetes lists clusters, any name that is referred to may belong to one that it lists later.
    """
    uses_kubernetes = document.has("kubernetes", "labels")
    for section, options in document.values.items():
        prefix, _, name = section.partition(":")
        may_be_misspelt_cluster = not is_valid_section(section)
        may_be_listed_later = uses_kubernetes and prefix == "rules"

        if prefix == "zookeeper":
            yield name or prefix  # [zookeeper] itself may be a cluster called "zookeeper"
        elif name and (may_be_misspelt_cluster or may_be_listed_later):
            yield name
        if uses_kubernetes:
            yield from values.words(options.get("clusters") or "")

    for argument in arguments:
        name, _, _servers = argument.partition("=")
        yield name


def _sort_errors(document: Document) -> tuple[ConfigProblem, ...]:
    """Return the errors without duplicates, sorted by file and line."""
    files = [str(file) for file in document.files]

    def to_position(error: ConfigProblem) -> tuple[int, int]:
        file_index = files.index(error.place.file) if error.place.file in files else len(files)
        return file_index, error.place.line

    return tuple(sorted(dict.fromkeys(document.errors), key=to_position))


class SourceWatch(Service):
    """Calls `reload` when included files, the servers in DNS or the clusters in Kubernetes have changed.

    When files that options name have changed, it passes the contents of all of them to `use_named_files`.
    `includes` are the states of the included files when they were last read.
    """

    def __init__(
        self,
        config: Callable[[], Config],
        reload: Callable[[], None],
        use_named_files: Callable[[FileContents], Awaitable[None]],
    ) -> None:
        self.includes = config().includes
        self._states_at_last_check = self.includes
        self._config = config
        self._reload = reload
        self._use_named_files = use_named_files
        self._contents_at_last_check: FileContents = {}
        self._last_reported: tuple[Origin, FileContents] | None = None
        self._warn_of_missing_folder = RepeatedWarning(
            L, "The directory of included files is missing. Their clusters are still watched."
        )

    def background(self) -> Iterable[Work]:
        yield self._watch_named_files
        yield partial(self._reload_when_changed, FILE_POLL_INTERVAL_S, self._have_files_changed)
        yield partial(self._reload_when_changed, DNS_POLL_INTERVAL_S, self._have_servers_moved)
        yield partial(
            self._reload_when_changed, KUBERNETES_POLL_INTERVAL_S, lambda: self._config().kubernetes.refresh()
        )

    async def _watch_named_files(self) -> None:
        while True:
            await asyncio.sleep(FILE_POLL_INTERVAL_S)
            await self.check_named_files()

    async def check_named_files(self) -> None:
        """Report files whose new content is the same as at the last check, however they were written or linked."""
        origin = self._config().origin
        if origin is None or not origin.named_files.contents:
            return
        loaded = origin.named_files.contents
        current = await asyncio.to_thread(lambda: {path: read_content(path) for path in loaded})
        if origin is not self._config().origin:
            return  # a reload may have read newer contents in the meantime

        settled = {path: text for path, text in current.items() if text == self._contents_at_last_check.get(path)}
        self._contents_at_last_check = current
        contents = loaded | settled
        is_outdated = contents != loaded or origin.named_files.is_reload_due
        if is_outdated and (origin, contents) != self._last_reported:
            self._last_reported = (origin, contents)
            await self._use_named_files(contents)

    async def _reload_when_changed(self, interval_s: float, has_changed: Callable[[], Awaitable[bool]]) -> None:
        """Call `has_changed` every `interval_s` seconds, and reload the configuration if it returns True."""
        while True:
            await asyncio.sleep(interval_s)
            if await has_changed():
                self._reload()

    async def _have_files_changed(self) -> bool:
        """Return whether included files have changed since they were read, but not since the last check."""
        states = await asyncio.to_thread(self._read_file_states)
        is_still_changing = states != self._states_at_last_check
        self._states_at_last_check = states

        if is_still_changing or states == self.includes:
            return False
        self.includes = states
        return True

    def _read_file_states(self) -> Includes:
        """Return the current states of the included files. If a folder is missing, its files count as unchanged."""
        states = {}
        for (folder, pattern), old_files in self.includes.items():
            files = read_file_states(folder, pattern)
            if old_files and not files:
                included_folder = old_files[0].path.parent
                if not included_folder.is_dir():
                    self._warn_of_missing_folder(folder=str(included_folder))
                    files = old_files  # so that their clusters stay
            states[folder, pattern] = files
        return states

    async def _have_servers_moved(self) -> bool:
        """Return whether DNS now lists different servers for any cluster."""
        clusters = [cluster for cluster in self._config().clusters if cluster.srv]
        answers = await look_up_servers(cluster.srv for cluster in clusters)
        return any(answers.get(cluster.srv, cluster.servers) != cluster.servers for cluster in clusters)
