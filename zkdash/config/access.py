"""[access], [grant:NAME] and the users file."""

from __future__ import annotations

import ipaddress
import re
import stat
import unicodedata
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from functools import partial
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from urllib.parse import urlsplit

from zkdash.common.files import write_file
from zkdash.common.globs import is_listed, list_exceptions, unmatched
from zkdash.common.paths import is_within
from zkdash.common.people import People
from zkdash.common.retired_names import is_retired
from zkdash.common.selectors import ClusterSelector, get_selector, parse_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.config import loose_lists, values
from zkdash.config.cleaning import Form
from zkdash.config.grammar import Item, is_verbatim
from zkdash.config.ini import Document
from zkdash.config.lists import (
    UnlikelyItems,
    add_unlikely_items,
    advise_on_ldap_names,
    find_unlikely_items,
    read_deny_or_mask_list,
    warn_of_unclear_grant,
)
from zkdash.config.options import SectionReader, combined, option, options_of, path
from zkdash.config.readings import ListType, NameList, PathList, begins_path, parse_list_that_grants_access
from zkdash.config.text_files import file_text
from zkdash.config.values import matching, yes_no

type Network = IPv4Network | IPv6Network
GRANT_PREFIX = "grant:"
GROUP_BY_ROLE = {"operator": "role:operator", "admin": "role:admin"}
"""The groups to which `zkdash setup` gives roles. `zkdash user` refuses a colon in other groups."""
DAY_S = 86_400.0
ARGON2_HASH = re.compile(r"\$argon2id\$v=\d+\$m=\d{1,7},t=\d{1,3},p=\d{1,3}\$[A-Za-z0-9+/]{8,}\$[A-Za-z0-9+/]{16,}")
USER_NAME = re.compile(r"[^\s:,*?\[\]]{1,100}")
_COMMENT_IN_USERS_FILE = re.compile(r"(?<!\S)#(?!\w).*|(?:^|(?<=[^\s,]))\s*(?<!\S)#.*")
"""A comment in the users file. After a comma, #name is a group, which a grant may deny something to."""
_DASHES = ("-", "\N{EN DASH}", "\N{EM DASH}")
_WORDS_FOR_EXCEPT = ("!", *_DASHES, "not", "but", "except", "without")
_MARK_BEFORE_QUOTE = re.compile(r"""(?<![^\s,;])[!-](["'])(?=\w)""")
"""In !"Ext Staff", the mark of an exception belongs between the quotes."""
ALLOW_SILENCING = "set [web] without_sign_in = anyone may look and silence alerts"
FORBIDDEN_MODE_BITS = stat.S_IRWXG & ~stat.S_IRGRP | stat.S_IRWXO

_parse_header = matching("[A-Za-z0-9-]{1,100}", "write a header's name, of letters (a to z), digits and -")
_parse_role = matching("viewer|operator|admin|none", "write viewer, operator, admin, or none to deny")


def _parse_networks(text: str) -> tuple[Network, ...]:
    try:
        return tuple(ipaddress.ip_network(word, strict=False) for word in values.words(text))
    except ValueError:
        raise ValueError("write addresses or networks, such as 127.0.0.1, 10.0.0.0/8 or fd00::/8") from None


def _parse_issuer(text: str) -> str:
    """Parse the issuer, or the URL of its metadata, without changing its spelling. It needs TLS unless it's local."""
    if not text:
        return ""
    url = values.http_url(text).removesuffix("/.well-known/openid-configuration")

    parts = urlsplit(url)
    if "?" in url or "@" in url:
        raise ValueError("write a URL such as https://sso.example.com, without a user and without a ?")
    if parts.scheme != "https" and not values.is_loopback(parts.hostname or ""):
        raise ValueError("write an https:// URL: sign-in over the network requires TLS")
    return url


def _parse_sign_out_url(text: str) -> str:
    is_path = re.fullmatch(r"/(?![/\\])[!-~]*", text) is not None
    if not text or is_path:
        return text
    try:
        return values.http_url(text)
    except ValueError:
        raise ValueError("write a path such as /oauth2/sign_out, or an https:// URL, without spaces") from None


def _parse_scopes(text: str) -> str:
    return " ".join(dict.fromkeys(["openid", *values.words(text)]))


def _parse_name(item: Item) -> str:
    return unicodedata.normalize("NFC", item.text)  # as AccessConfig.normalize compares names


def _parse_path(item: Item) -> str:
    if re.search(r"[*?]", item.text) and not item.is_verbatim:
        # Otherwise a grant that denies access could silently match no znode.
        raise ValueError("write a path without * and ?: it includes everything below it")
    if item.is_bare and item.text.startswith(("#", ";")):
        raise ValueError("write a path such as /a/b")
    return values.znode_path(item.text)


GRANT_LIST_TYPES: dict[str, ListType] = {
    "users": NameList(_parse_name),
    "groups": NameList(_parse_name, may_contain_spaces=True),
    "paths": PathList(_parse_path, begins_path, loose_lists.split_paths),
}


def parse_granted_paths(text: str) -> tuple[str, ...]:
    """A line such as !/a/keys can't make an exception, so the paths above that one give no access."""
    paths = parse_list_that_grants_access(GRANT_LIST_TYPES["paths"], text)
    marked = (path.removeprefix("/") for path in paths if path.startswith("/!/"))
    excepted = [path.removeprefix("!") for path in marked if not is_verbatim(text, path)]
    return tuple(path for path in paths if not any(is_within(each, path) for each in excepted))


def parse_required_paths(text: str) -> tuple[str, ...]:
    paths = parse_granted_paths(text)
    if not paths:
        raise ValueError("write at least one path, such as /")
    return paths


@dataclass(frozen=True, slots=True)
class GrantConfig:
    """A `[grant:NAME]` section. Patterns are as in AlertConfig; `role` is viewer, operator, admin, or none to deny
    access.

    `paths` are relative to the cluster's own path, without a slash at the end. Permissions only know names, so
    `further_names` are those that it covers by tags or renames, and a denial by tags has all `known_names`.
    """

    name: str
    _: KW_ONLY
    users: tuple[str, ...] = option(
        "users", "", partial(parse_list_that_grants_access, GRANT_LIST_TYPES["users"]), form=Form.NAMES
    )
    """Names of users, or patterns with * and ?, separated by commas. Put names with spaces in quotes.
    * is everybody. A ! begins an exception, as in *, !eve, but not in a denial."""
    groups: tuple[str, ...] = option(
        "groups", "", partial(parse_list_that_grants_access, GRANT_LIST_TYPES["groups"]), form=Form.NAMES
    )
    """Groups of users, or patterns, separated by commas, and exceptions after a !. Put names with spaces in quotes.
    The grant is for these and for its users."""
    role: str = option("role", "viewer", lambda text: _parse_role(text.lower()))
    """viewer: read-only access. operator: may also acknowledge, silence and share. admin: may also read the audit log
    and revoke sessions, tokens and links. none: denies access to everything that this grant covers."""
    clusters: tuple[str, ...] = option("clusters", "*", parse_selector)
    """Clusters: names or patterns, separated by commas, or tags such as env=prod, team=payments."""
    paths: tuple[str, ...] = option("paths", "/", parse_required_paths, form=Form.NAMES)
    """Only these znodes and their subtrees: paths, separated by commas or on lines of their own. They begin below the
    cluster's own path. Put a path with a comma, a space or a # between backticks."""
    unmask: bool = option("unmask", "no", yes_no)
    """Allow them to see masked values: yes or no."""
    unlikely: UnlikelyItems = ()
    further_names: tuple[str, ...] = ()
    known_names: frozenset[str] | None = None

    @property
    def selector(self) -> ClusterSelector:
        return get_selector(self.clusters)

    @property
    def _widest_selector(self) -> ClusterSelector:
        """The selector with all that a denial may mean."""
        return get_selector((*self.clusters, *dict(self.unlikely).get("clusters", ())))

    @property
    def name_patterns(self) -> tuple[str, ...]:
        """The names and patterns of all clusters that it covers now."""
        return (*self._widest_selector.list_certain_patterns(is_denial=self.role == "none"), *self.further_names)

    def covers(self, cluster: ClusterIdentity) -> bool:
        if self.role == "none":
            return self._widest_selector.matches_for_denial(cluster)
        return self.selector.matches_for_access(cluster)

    def covers_name(self, cluster: str) -> bool:
        return get_selector(self.name_patterns).matches_name(cluster)

    def hides_part_of(self, subtree: str) -> bool:
        """Return whether it denies any znode of a subtree, or grants less than all of them."""
        if self.role != "none":
            return not any(is_within(subtree, path) for path in self.paths)
        denied_paths = add_unlikely_items(self, self.unlikely).paths
        return any(is_within(subtree, path) or is_within(path, subtree) for path in denied_paths)


@dataclass(frozen=True, slots=True)
class OidcConfig:
    """An OpenID provider and zkdash's registration there. `issuer` is spelled exactly as the provider spells it."""

    issuer: str = option("issuer", "", _parse_issuer)
    """With sign_in = oidc: the provider's issuer, such as https://sso.example.com/realms/ops."""
    client_id: str = option("client_id", "", str, form=Form.WORD)
    """The client ID of zkdash at the provider."""
    client_secret: str = option("client_secret", "", str, secret=True, from_file=True)
    """The client secret, if there is one."""
    scopes: str = option("scopes", "openid profile email", _parse_scopes)
    """The requested scopes, separated by spaces. zkdash adds groups if grants use groups and the provider offers it.
    Most providers need offline_access before zkdash can check that a user is still there."""
    user_claim: str = option("user_claim", "preferred_username", str, form=Form.WORD)
    """The claim with the user's name, such as email or sub."""
    groups_claim: str = option("groups_claim", "groups", str, form=Form.WORD)
    """The claim with the user's groups."""


@dataclass(frozen=True, slots=True)
class User:
    """A user who signs in with a password. `hash` is an encoded Argon2id hash: "$argon2id$…"."""

    name: str
    hash: str = field(repr=False)
    groups: tuple[str, ...] = ()


def _parse_sign_in(text: str) -> str:
    if text.lower() in ("ldap", "ad", "saml"):
        raise ValueError(
            "write oidc, and put a provider such as Keycloak in between; see /help/sign-in#ldap-and-active-directory"
        )
    return values.one_of("none", "basic", "proxy", "oidc")(text)


@dataclass(frozen=True, slots=True)
class AccessConfig:
    """How people sign in, and what they may see and do.

    A proxy's headers are only accepted from `proxies`. `users_file` is reloaded when it changes; `users`
    are the users that it contained when the configuration was read.
    """

    sign_in: str = option("sign_in", "none", _parse_sign_in)
    """none: nobody signs in. basic: name and password from users_file. proxy: a proxy in front of zkdash sends the user
    name. oidc: an OpenID provider. Except for none, give people access with [grant:NAME]."""
    grants: tuple[GrantConfig, ...] = ()
    users_file: Path | None = option("users_file", "", path)
    """With sign_in = basic: the users file that zkdash user add creates, relative to this file. It's reloaded when it
    changes."""
    users: tuple[User, ...] = field(default=(), repr=False)
    proxies: tuple[Network, ...] = option("proxy_addresses", "", _parse_networks)
    """Addresses of trusted proxies in front of zkdash, such as 127.0.0.1 or 10.0.0.0/8, separated by commas.
    X-Forwarded-For, -Proto and -Host and the two headers below are only accepted from them."""
    user_header: str = option("user_header", "X-Forwarded-User", _parse_header)
    """With sign_in = proxy: the header that names the user."""
    groups_header: str = option("groups_header", "X-Forwarded-Groups", _parse_header)
    """With sign_in = proxy: the header that names the user's groups, separated by commas."""
    oidc: OidcConfig | None = combined(*options_of(OidcConfig), default=None)
    ignore_case: bool = option("ignore_case", "yes", yes_no)
    """Names of users and groups that differ only in upper and lower case are the same. Set it to no only if your proxy
    or provider tells them apart."""
    apart: frozenset[str] = frozenset()
    """Names, in lower case, that several users have. These are always told apart by upper and lower case."""
    idle_s: float = option("idle", "12h", partial(values.seconds, low=60, high=366 * DAY_S))
    """A session ends after this time without use. An open page alone doesn't count as use."""
    lifetime_s: float = option("lifetime", "7d", partial(values.seconds, low=60, high=366 * DAY_S))
    """Every session ends after this time."""
    token_lifetime_s: float = option("token_lifetime", "365d", partial(values.seconds, low=DAY_S, high=3660 * DAY_S))
    """The maximum lifetime of an API token."""
    trusts_included_tags: bool = option("trust_included_tags", "no", yes_no)
    """Let the tags and former names in included files decide access: yes or no. Otherwise they grant nothing, make
    nothing public, and every denial by tags covers their clusters. Only the main configuration can set this."""
    trusts_kubernetes_tags: bool = option("trust_kubernetes_tags", "no", yes_no)
    """The same for the tags that come from labels in Kubernetes."""
    sign_out_url: str = option("sign_out_url", "", _parse_sign_out_url, form=Form.WORD)
    """Where Sign out leads: the path or URL at which your proxy ends its session, such as /oauth2/sign_out. An OpenID
    provider usually announces its own."""

    @property
    def uses_groups(self) -> bool:
        return any(grant.groups for grant in self.grants)

    @property
    def denies_groups(self) -> bool:
        """Whether being in a group can keep somebody out: by a denial, or as an exception."""
        return any(grant.groups if grant.role == "none" else list_exceptions(grant.groups) for grant in self.grants)

    def get_people(self, grant: GrantConfig) -> People:
        """Return whom a grant is for, in the spelling that is compared, and with all that a denial may mean."""
        grant = add_unlikely_items(grant, grant.unlikely)
        users, groups = tuple(map(self.normalize, grant.users)), tuple(map(self.normalize, grant.groups))
        return People(users, groups, is_denial=grant.role == "none")

    def normalize(self, name: str) -> str:
        """Normalize the name of a user or group to the spelling that zkdash compares and shows."""
        name = unicodedata.normalize("NFC", name)
        folded = name.casefold()
        is_shared_by_several_users = folded in self.apart  # such as Ada and ada
        return folded if self.ignore_case and not is_shared_by_several_users else name

    def with_users(self, users: tuple[User, ...]) -> AccessConfig:
        """Return this configuration with the current content of the users file."""
        users_per_name = Counter(user.name.casefold() for user in users)
        ambiguous_names = frozenset(name for name, number in users_per_name.items() if number > 1)
        return replace(self, users=users, apart=ambiguous_names)

    def limits_paths(self, cluster: str, subtree: str = "/") -> bool:
        """Return whether a grant for some paths of a cluster may hide a part of this subtree from some users."""
        return any(self._find_grants_that_hide(cluster, subtree))

    def denies_part_of(self, cluster: str, subtree: str) -> bool:
        """Like `limits_paths`, but only denials count."""
        return any(grant.role == "none" for grant in self._find_grants_that_hide(cluster, subtree))

    def _find_grants_that_hide(self, cluster: str, subtree: str) -> Iterable[GrantConfig]:
        if is_within(subtree, "/zookeeper"):  # its quotas are named after all other znodes
            subtree = "/"
        limited_grants = (grant for grant in self.grants if grant.paths != ("/",) and grant.covers_name(cluster))
        return (grant for grant in limited_grants if subtree == "/" or grant.hides_part_of(subtree))


def read_access(
    document: Document,
    clusters: Sequence[ClusterIdentity],
    possible_names: Iterable[str],
    users: tuple[User, ...] | None = None,
) -> AccessConfig:
    """Read the access settings. A grant may refer to all `possible_names`. `users` stand in for the users file."""
    reader = SectionReader(document, "access", options_of(AccessConfig))
    sections = document.list_sections(GRANT_PREFIX)
    grants = tuple(resolve_clusters(_read_grant(document, section), clusters) for section in sections)
    unmerged = [resolve_clusters(denial, clusters) for denial in read_unmerged_denials(document)]
    config = AccessConfig(**reader.fields(AccessConfig), grants=tuple(dict.fromkeys([*grants, *unmerged])))

    if config.sign_in == "proxy" and not config.proxies and not reader.has("proxy_addresses"):
        reader.error("proxy_addresses", "set the proxy's addresses, such as 127.0.0.1")
    if config.sign_in != "none" and not grants:
        reader.error("sign_in", f"no user has access yet: add a [{GRANT_PREFIX}NAME] section with users or groups")

    if config.sign_in == "oidc":
        config = replace(config, oidc=_read_oidc(reader))
    if config.sign_in == "basic":
        config = config.with_users(_read_configured_users(reader, config.users_file) if users is None else users)
    else:
        config = replace(config, users_file=None)

    cluster_names = list(dict.fromkeys(possible_names))
    for grant in grants:
        _warn_of_grant_without_effect(document, grant, config, cluster_names)
    return config


def resolve_clusters(grant: GrantConfig, clusters: Sequence[ClusterIdentity]) -> GrantConfig:
    """Return a grant with the names that it covers now. Stored texts have former names, so these are among them.

    Tags are resolved here, when the configuration is read. So a changed tag is a changed permission, which caches and
    open pages follow like any other.
    """
    further_names = [name for name in _list_names(filter(grant.covers, clusters)) if not grant.covers_name(name)]
    denies_by_tags = grant.role == "none" and grant.selector.has_tags
    known_names = frozenset(_list_names(clusters)) if denies_by_tags else None
    return replace(grant, further_names=tuple(further_names), known_names=known_names)


def _list_names(clusters: Iterable[ClusterIdentity]) -> list[str]:
    return [name for cluster in clusters for name in (cluster.name, *cluster.former_names)]


def _warn_of_grant_without_effect(
    document: Document, grant: GrantConfig, config: AccessConfig, clusters: list[str]
) -> None:
    """Warn if a grant refers to unknown names, because a misspelt denial has no effect.

    That's no error: a denial may be needed before its cluster is added, and for as long as its events are kept.
    """
    section = GRANT_PREFIX + grant.name
    if config.sign_in == "none":
        advice = "this grant applies to nobody, because nobody signs in: set [access] sign_in"
        document.warn_of_section(section, advice)
        return

    name_patterns = grant.selector.name_patterns if grant.clusters or grant.role == "none" else ("(empty)",)
    cluster_patterns = [name for name in name_patterns if not is_retired(name)]
    if grant.role == "none":  # it covers other capitals too
        folded_names = [name.casefold() for name in clusters]
        cluster_patterns = [each for each in cluster_patterns if not is_listed(folded_names, [each.casefold()])]
    if advice := unmatched(cluster_patterns, clusters, "cluster"):
        document.warning(section, "clusters", advice)
    if grant.groups and config.oidc is not None and not config.oidc.groups_claim:
        document.warning(section, "groups", "nobody is in these groups: set [access] groups_claim, which is empty")
    if config.sign_in != "basic":  # only the users file lists all users and groups
        _warn_of_names_that_nobody_has(document, grant, config)
        return

    users = [config.normalize(user.name) for user in config.users]
    groups = [*_list_groups(config), *(group for group in grant.groups if group in GROUP_BY_ROLE.values())]
    for kind, patterns, names in (("user", grant.users, users), ("group", grant.groups, groups)):
        normalized = map(config.normalize, patterns)
        without_marks = [each if each in names else each.removeprefix("!") for each in normalized]
        if advice := unmatched(without_marks, names, kind):
            document.warning(section, f"{kind}s", advice)


def _warn_of_names_that_nobody_has(document: Document, grant: GrantConfig, config: AccessConfig) -> None:
    section = GRANT_PREFIX + grant.name
    for key, patterns in (("users", grant.users), ("groups", grant.groups)):
        for pattern in patterns:
            if pattern.startswith(("^", ".*", ".+")):  # ops.* may well be meant as it's read
                advice = f"{pattern} isn't read as a regular expression: write * for any text"
                document.warning(section, key, advice)

    if config.sign_in == "proxy" and grant.role != "none":
        for group in grant.groups:
            if group.lower().startswith("cn=") and "," in group:
                remedy = advise_on_ldap_names([group.partition(",")[0]])
                advice = f"nobody is in {group}, because the proxy's header is split at commas. {remedy}"
                document.warning(section, "groups", advice)


def _list_groups(config: AccessConfig) -> list[str]:
    groups: list[str] = []
    for user in config.users:
        groups.extend(map(config.normalize, user.groups))
    return list(dict.fromkeys(groups))


def read_users_path(document: Document) -> Path | None:
    """Return the path of the users file, which may not exist yet; None if it isn't configured."""
    file: Path | None = SectionReader(document, "access", options_of(AccessConfig)).read("users_file")
    return file


def _read_configured_users(reader: SectionReader, path: Path | None) -> tuple[User, ...]:
    if path is None:
        reader.error("users_file", "set the users file; zkdash user add NAME creates it")
        return ()
    try:
        return read_users(path)
    except ValueError as error:
        reader.error("users_file", str(error))
        return ()


def _read_oidc(reader: SectionReader) -> OidcConfig:
    for key in ("issuer", "client_id"):
        if not reader.has(key):
            reader.error(key, "required with sign_in = oidc")
    return OidcConfig(**reader.fields(OidcConfig))


def _read_grant(document: Document, section: str) -> GrantConfig:
    for key in ("users", "groups"):
        if text := document.section(section).get(key):
            document.values[section][key] = _MARK_BEFORE_QUOTE.sub(r"\1!", text)
    reader = SectionReader(document, section, options_of(GrantConfig))
    grant = GrantConfig(reader.name(GRANT_PREFIX), **reader.fields(GrantConfig))
    if reader.is_valid and not grant.users and not grant.groups:
        reader.error("", "set users, groups, or both; * means all signed-in users")
    if grant.unmask and grant.role == "none":
        reader.error("unmask", "a grant that denies access can't unmask secrets")
    if grant.role == "none":
        return _read_denial(reader, grant)

    users = _spell_exceptions(grant.users, reader.text("users"))
    spelled = replace(grant, users=users, groups=_spell_exceptions(grant.groups, reader.text("groups")))
    for key, list_type in GRANT_LIST_TYPES.items():
        if getattr(spelled, key) == getattr(grant, key):  # otherwise its advice would undo the exception
            warn_of_unclear_grant(reader, key, list_type)
    return spelled


def read_unmerged_denials(document: Document) -> Iterator[GrantConfig]:
    """A file in a folder may not know of the others. So a denial that it's merged with also applies as written."""
    folder_files = document.list_files_in_folders()
    for written in document.merged_grants:
        if written.replaced_at.file in folder_files:
            alone = Document(values={written.section: dict(written.settings)})
            grant = _read_grant(alone, written.section)
            if grant.role == "none" and not alone.errors:
                yield grant


def _spell_exceptions(names: Sequence[str], text: str) -> tuple[str, ...]:
    """Read -eve, ! eve, not eve and except eve as !eve. A word such as except is for all names after it."""
    marks = (*_DASHES, "^") if "*" in names else _DASHES
    spelled = []
    is_excepting = False
    for name in names:
        is_bare = not is_verbatim(text, name)
        if is_bare and name.lower() in _WORDS_FOR_EXCEPT:
            is_excepting = True
        elif is_excepting or name.startswith("! ") or (is_bare and name.startswith(marks)):
            spelled.append("!" + name.lstrip("".join(("! ", *marks))))
        else:
            spelled.append(name)
    return tuple(spelled)


def _read_denial(reader: SectionReader, grant: GrantConfig) -> GrantConfig:
    """Return a grant that denies whatever its lines can mean."""
    denied_by_key = {
        key: read_deny_or_mask_list(reader, key, list_type, "denied") for key, list_type in GRANT_LIST_TYPES.items()
    }

    list_types = GRANT_LIST_TYPES if grant.selector.has_tags else GRANT_LIST_TYPES | {"clusters": NameList(_parse_name)}
    unlikely_items = find_unlikely_items(reader, list_types, denied_by_key | {"clusters": grant.clusters})
    return replace(
        grant,
        users=denied_by_key["users"],
        groups=denied_by_key["groups"],
        paths=denied_by_key["paths"] or grant.paths,
        unlikely=unlikely_items,
    )


def read_users(path: Path) -> tuple[User, ...]:
    """Read all users from the users file. Raises ValueError, whose message contains nothing from the file."""
    return parse_users(read_users_text(path))


def read_users_text(path: Path) -> str:
    """Return the text of the users file. Raises ValueError if it's unreadable or not private."""
    try:
        mode = path.stat().st_mode
    except FileNotFoundError:
        raise ValueError("the file doesn't exist; create it with: zkdash user add NAME -c FILE") from None
    except OSError:
        mode = 0  # file_text() says why

    text = file_text(path)
    if mode & FORBIDDEN_MODE_BITS:
        raise ValueError(f"other users can read or write it: chmod 600 {path}")
    return text


def _strip_quotes(text: str) -> str:
    return text.strip().strip("\"'")


def parse_users(text: str) -> tuple[User, ...]:
    users: dict[str, User] = {}
    for number, line in enumerate(text.splitlines(), 1):
        line = _COMMENT_IN_USERS_FILE.sub("", line).strip()
        if not line:
            continue

        user = _parse_user(line)
        if not is_valid_name(user.name) or not ARGON2_HASH.fullmatch(user.hash):
            raise ValueError(f"line {number} is not NAME:HASH or NAME:HASH:GROUP,GROUP, as zkdash user add writes it")
        if user.name in users:
            raise ValueError(f"line {number}: this name is listed twice")
        users[user.name] = user
    return tuple(users.values())


def _parse_user(line: str) -> User:
    """Split NAME:HASH:GROUP,GROUP. The groups may be missing, or separated by semicolons."""
    padded_line = f"{line}::"  # so that missing fields are empty
    name, password_hash, group_list = map(_strip_quotes, padded_line.split(":", 2))
    groups = map(_strip_quotes, re.split("[,;]", group_list.rstrip(":")))
    return User(name, password_hash, tuple(group for group in groups if group))


def is_valid_name(text: str) -> bool:
    """Return whether `text` is a valid user name."""
    return text.isprintable() and not text.startswith("#") and USER_NAME.fullmatch(text) is not None


def write_users(path: Path, users: Iterable[User]) -> None:
    """Write all users to the users file. Its comments and empty lines stay. Raises OSError."""
    write_file(path, format_users(users, file_text(path) if path.exists() else ""))


def format_users(users: Iterable[User], old_text: str) -> str:
    unwritten = {user.name: user for user in users}

    lines = []
    for line in old_text.splitlines():
        name = _strip_quotes(line.partition(":")[0])
        if not is_valid_name(name):  # a comment or an empty line
            lines.append(line)
        elif name in unwritten:
            lines.append(_format_user(unwritten.pop(name)))
    lines.extend(_format_user(user) for user in unwritten.values())
    if not lines:  # a running zkdash would take an empty file for a half-written one
        lines.append("# Add users with: zkdash user add NAME")

    return "".join(f"{line}\n" for line in lines)


def _format_user(user: User) -> str:
    if user.groups:
        return f"{user.name}:{user.hash}:{','.join(user.groups)}"
    return f"{user.name}:{user.hash}"
