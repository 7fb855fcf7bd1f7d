"""Read doubtful lines so that they protect: a grant admits fewer people, and a denial or a mask hides more.

None of them is an error, because a zkdash that doesn't start sends no alerts. Backticks remove the doubt.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from zkdash.common.globs import is_listed
from zkdash.common.paths import is_within
from zkdash.common.selectors import ALL
from zkdash.common.words import listed
from zkdash.config.access import GRANT_PREFIX, GROUP_BY_ROLE, AccessConfig, GrantConfig, resolve_clusters
from zkdash.config.clusters import ClusterConfig
from zkdash.config.grammar import is_verbatim
from zkdash.config.ini import Document
from zkdash.config.masking import MaskingConfig
from zkdash.config.readings import unique

_PUBLIC_ISSUERS = (
    "https://accounts.google.com",
    "https://gitlab.com",
    "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",  # personal Microsoft accounts
)
"""Anybody can get an account there."""
_ANYBODY = re.compile(r"\*+(?:@\*+(?:\.\*+)?)?")


def protect_access(document: Document, access: AccessConfig, clusters: Sequence[ClusterConfig]) -> AccessConfig:
    grants: list[GrantConfig] = []
    for grant in access.grants:
        if grant.role != "none":
            grants.append(_narrow_grant(document, grant, access))
        else:
            denial = _widen_clusters(document, _widen_people(document, grant), clusters)
            grants += [denial, *_deny_inner_paths(document, denial, clusters)]

    protected = replace(access, grants=tuple(grants))
    _warn_of_lost_admins(document, access, protected)
    return protected


def protect_masks(document: Document, masking: MaskingConfig, clusters: Sequence[ClusterConfig]) -> MaskingConfig:
    paths = list(masking.paths)
    for cluster in clusters:
        inner_paths = _list_inner_paths(document, "masking", masking.paths, cluster)
        paths += (path for path in inner_paths if not replace(masking, paths=tuple(paths)).hides_path(path))
        if "/" in inner_paths and "/" not in masking.paths and masking.enabled:
            advice = (
                f"{cluster.path} is all of {cluster.name}, and masks are the same in each cluster, so all values are "
                f"masked: list the paths below it, or put {cluster.path} between backticks"
            )
            document.warning("masking", "paths", advice)
    return replace(masking, paths=unique(paths))


def _narrow_grant(document: Document, grant: GrantConfig, access: AccessConfig) -> GrantConfig:
    """Leave out a * that admits more people than its writer can have meant."""
    groups = [group for group in grant.groups if not group.startswith("!")]
    if access.oidc is not None and access.oidc.issuer.rstrip("/") in _PUBLIC_ISSUERS:
        users = tuple(name for name in grant.users if not _ANYBODY.fullmatch(name))
        narrowed = replace(grant, users=users, groups=tuple(name for name in grant.groups if name != "*"))
        advice = "* admits nobody, because anybody can get an account at this provider: write names, or *@YOUR-DOMAIN"
    elif groups and "*" not in groups:
        narrowed = replace(grant, users=tuple(name for name in grant.users if name != "*"))
        advice = f"beside groups, * only admits those in {listed(groups)}: remove the *, or for everybody the groups"
    else:
        return grant

    if narrowed != grant:
        document.warning(GRANT_PREFIX + grant.name, "users" if narrowed.users != grant.users else "groups", advice)
    return narrowed


def _widen_people(document: Document, denial: GrantConfig) -> GrantConfig:
    """Both `groups = *` and a list of nothing but exceptions mean everybody, also those without any group."""
    section = GRANT_PREFIX + denial.name
    is_exception = []
    for key, names in (("users", denial.users), ("groups", denial.groups)):
        text = document.section(section).get(key) or ""
        marks = [name.startswith("!") and not is_verbatim(text, name) for name in names]
        if any(marks):
            advice = "a denial has no exceptions, so it's for these too: list whom it denies, or put ! in backticks"
            document.warning(section, key, advice)
        is_exception += marks

    is_for_everybody = "*" in denial.groups or all(is_exception)
    return replace(denial, users=unique([*denial.users, "*"])) if is_for_everybody else denial


def _widen_clusters(document: Document, denial: GrantConfig, clusters: Sequence[ClusterConfig]) -> GrantConfig:
    """If Prod matches no cluster, it means prod. Nothing but exceptions, such as !dev, mean all other clusters."""
    if not denial.clusters:
        advice = "this is empty, so all clusters are denied: list them, or remove the section"
        document.warning(GRANT_PREFIX + denial.name, "clusters", advice)
        return replace(denial, clusters=ALL)

    names = [name for cluster in clusters for name in (cluster.name, *cluster.former_names)]
    unmatched = [each.casefold() for each in denial.selector.name_patterns if not is_listed(names, [each])]
    meant = [name for name in names if is_listed([name.casefold()], unmatched)]
    exclusions = denial.selector.exclusions
    if exclusions and len(exclusions) == len(denial.selector.name_patterns):
        meant += [cluster.name for cluster in clusters if not is_listed([cluster.name], exclusions)]
    if not meant:
        return denial
    unlikely = dict(denial.unlikely)
    unlikely["clusters"] = (*unlikely.get("clusters", ()), *meant)
    widened = replace(denial, unlikely=tuple(unlikely.items()), further_names=())
    return resolve_clusters(widened, [cluster.identity for cluster in clusters])


def _deny_inner_paths(
    document: Document, denial: GrantConfig, clusters: Iterable[ClusterConfig]
) -> Iterator[GrantConfig]:
    """Yield a further denial for each cluster in which its paths have another meaning, so that others keep theirs."""
    for cluster in clusters:
        inner_paths = _list_inner_paths(document, GRANT_PREFIX + denial.name, denial.paths, cluster)
        paths = tuple(path for path in inner_paths if not any(is_within(path, denied) for denied in denial.paths))
        if paths and denial.covers(cluster.identity):
            unlikely = tuple((key, items) for key, items in denial.unlikely if key in ("users", "groups"))
            further = replace(denial, clusters=(cluster.name,), paths=paths, unlikely=unlikely, further_names=())
            yield resolve_clusters(further, [cluster.identity])


def _list_inner_paths(document: Document, section: str, paths: Iterable[str], cluster: ClusterConfig) -> list[str]:
    """In a cluster whose path is /kafka, /kafka/config may mean /config."""
    text = document.section(section).get("paths") or ""
    doubtful = (path for path in paths if cluster.path != "/" and is_within(path, cluster.path))
    return [path.removeprefix(cluster.path) or "/" for path in doubtful if not is_verbatim(text, path)]


def _warn_of_lost_admins(document: Document, as_written: AccessConfig, protected: AccessConfig) -> None:
    admin_grant = next((grant for grant in as_written.grants if grant.role == "admin"), None)
    if admin_grant is None or as_written.sign_in == "none" or _has_admin(protected):
        return

    if _has_admin(as_written):
        advice = "nobody is an admin: name one here in users, and list whom each denial of whole clusters is for"
    elif GROUP_BY_ROLE["admin"] in admin_grant.groups and not list_admins(as_written):
        advice = "nobody is an admin: run zkdash user role NAME admin"
    else:
        return
    document.warn_of_section(GRANT_PREFIX + admin_grant.name, advice)


def _has_admin(access: AccessConfig) -> bool:
    """Return whether somebody may be an admin. Nobody is to whom a whole cluster is denied."""
    denials = [access.get_people(grant) for grant in access.grants if grant.role == "none" and "/" in grant.paths]
    return any(not any(denial.include(*admin) for denial in denials) for admin in list_admins(access))


def list_admins(access: AccessConfig) -> list[tuple[str, list[str]]]:
    """Return their names and groups. Without a users file, each name or pattern in a grant stands for one."""
    grants = [access.get_people(grant) for grant in access.grants if grant.role == "admin"]
    if access.sign_in == "basic":
        users = [(access.normalize(user.name), list(map(access.normalize, user.groups))) for user in access.users]
        return [user for user in users if any(grant.include(*user) for grant in grants)]

    by_name: list[tuple[str, list[str]]] = [(name, []) for grant in grants for name in grant.users if name[:1] != "!"]
    return by_name + [("", [group]) for grant in grants for group in grant.groups if group[:1] != "!"]
