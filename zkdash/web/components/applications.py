"""The applications of a cluster that a user can see, for the pages that list them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from markupsafe import Markup

from zkdash.alerts.incidents import Incident
from zkdash.apps.application import (
    Application,
    ApplicationStatus,
    ClusterApplications,
    describe_znode,
    sort_worst_first,
)
from zkdash.apps.coverage import Coverage
from zkdash.apps.model import Problem, Rule
from zkdash.apps.rules import to_incident_subject
from zkdash.apps.standing import Standing
from zkdash.common.team_paths import concerns
from zkdash.common.words import count
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import url_for_cluster, with_query
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths


def visible_applications(applications: ClusterApplications, cluster: ClusterReader) -> ClusterApplications:
    """Return a cluster's applications, without those or their parts whose znodes the user can't see."""
    if cluster.may_see_all():
        return applications
    statuses = [_keep_visible_parts(status, cluster) for status in applications.statuses]
    return replace(
        applications,
        statuses=sort_worst_first([status for status in statuses if status is not None]),
        denied_paths=tuple(filter(cluster.may_see_all, applications.denied_paths)),
    )


def _keep_visible_parts(status: ApplicationStatus, cluster: ClusterReader) -> ApplicationStatus | None:
    """Return the parts of an application that the user can see; None if there are none."""
    if all(map(cluster.may_see_all, status.application.paths_of_page)):
        return status

    model = None if status.model is None else status.model.within(cluster.may_see_all)
    if model is None:
        return None if cluster.may_see("/") else _keep_own_problems(status, cluster)
    unclear = tuple(znode for znode in status.unclear if cluster.may_see_all(znode.path))
    coverage = replace(status.coverage, gaps=frozenset(filter(cluster.may_see_all, status.coverage.gaps)), carried=())
    visible = replace(status, model=model, unclear=unclear, coverage=coverage, changed_at=0)
    if status.standing is None:
        return visible

    # A problem of the whole may be worded with hidden parts, so take that of the visible model.
    counting_ids = {problem.id for problem in status.problems}
    found_ids = {problem.id for problem in status.found_problems}
    problems = [problem for problem in visible.found_problems if problem.id in counting_ids]
    for problem in status.problems:
        if problem.id not in found_ids and problem.path and _may_read(problem, status.application, cluster):
            problems.append(problem)
    return replace(visible, standing=replace(status.standing, problems=tuple(problems), forgotten=()))


def _keep_own_problems(status: ApplicationStatus, cluster: ClusterReader) -> ApplicationStatus | None:
    """Return what a team gets without a model: the status if it has the home, and else the problems in its paths."""
    application = status.application
    if not application.type.together and cluster.may_see_all(application.home):
        excerpt = status.summary if status.is_checked else ""
        # The summary is about the whole application, so a gap anywhere counts, but its path stays hidden.
        coverage = Coverage(gaps=frozenset([application.home] if status.coverage.gaps else ()))
        return replace(status, model=None, excerpt=excerpt, unclear=(), coverage=coverage)

    problems = tuple(problem for problem in status.problems if _may_read(problem, application, cluster))
    if not problems:
        return None
    return ApplicationStatus(
        application,
        status.at,
        outdated=status.outdated,
        standing=Standing(problems=problems),
        excerpt=count(len(problems), "problem"),
    )


def _may_read(problem: Problem, application: Application, cluster: ClusterReader) -> bool:
    return all(map(cluster.may_see_all, application.locate(problem.paths)))


def find_application(
    applications: ClusterApplications, cluster: ClusterReader, alert: Incident
) -> ApplicationStatus | None:
    """Return the application that an alert is about, if the user can see it. Its subject may lack the path."""
    type_name, _, root = alert.subject.partition(" ")
    for status in visible_applications(applications, cluster).statuses:
        application = status.application
        if root.startswith("/"):
            is_meant = to_incident_subject(application) == alert.subject
        else:
            is_there = application.type.together or concerns(alert.paths, (application.home,))
            is_meant = application.type.name == type_name and is_there
        if is_meant:
            return status
    return None


def summarize_problems(status: ApplicationStatus) -> str:
    """Return what doesn't work in an application: its only problem, or "0 of 2 nodes, 3 shards unavailable"."""
    worst, *others = sorted(status.problems, key=lambda problem: problem.severity.rank)
    # Summaries count what is down. They may not show lesser problems, such as two members that have left.
    is_in_summary = worst.rule == Rule.UNAVAILABLE or any(other.rule != worst.rule for other in others)
    if others and is_in_summary and status.model is not None and not status.application.type.together:
        return status.summary

    more_problems = f" {count(len(others), 'more problem')}." if others else ""
    return f"{worst.text.rstrip('.')}.{more_problems}"


def render_applications_section(applications: ClusterApplications, cluster: ClusterReader) -> Markup:
    """Render the section "Applications" of a cluster's page; empty if there are none."""
    return fragment(
        "apps/_section.html",
        cluster=cluster,
        applications=visible_applications(applications, cluster),
        application_url=build_application_url,
    )


def build_application_url(cluster: str, application: Application, path: str = "") -> str:
    """Return the URL of an application's page, or of a part of it that has its own `path`."""
    root = path or (application.root if application.root != "/" else "")
    return with_query(f"{url_for_cluster(cluster)}/apps/{application.type.name}", {"path": root})


def list_owner_roles(applications: ClusterApplications, ephemeral_paths: Iterable[str]) -> tuple[str, ...]:
    """Return the roles of the client that owns these ephemeral znodes: ("Kafka broker 3", "Kafka controller")."""
    roles: list[str] = []
    for path in ephemeral_paths:
        roles += [_find_owner_role(status, path) for status in applications.statuses]
    return tuple(dict.fromkeys(role for role in roles if role))


def _find_owner_role(status: ApplicationStatus, path: str) -> str:
    """Return what the owner of an ephemeral znode is in an application; "" if nothing is known."""
    _, default_role = describe_znode(status.application, path) or ("", "")
    return default_role if status.model is None else status.model.owner_roles.get(path, default_role)


def find_application_title(applications: ClusterApplications, path: str) -> str:
    """Return the title of the application that a znode belongs to, "" for none."""
    for status in applications.statuses:
        if any(paths.is_within(path, location.path) for location in status.application.places):
            return status.application.type.title
    return ""


def render_znode_purpose(applications: ClusterApplications, cluster: ClusterReader, path: str) -> Markup:
    """Render a znode's purpose in its application, with a link to the application; empty if it has none."""
    for status in visible_applications(applications, cluster).statuses:
        application = status.application
        meaning = describe_znode(application, path)
        root = next((place.path for place in application.places if paths.is_within(path, place.path)), "")
        has_purpose = meaning is not None or path == root
        if not has_purpose:
            continue

        href = build_application_url(cluster.name, application, root if application.type.together else "")
        text, _owner_role = meaning or ("", "")
        related = status.model.related_part(application.root.rstrip("/"), path) if status.model else None
        return fragment(
            "apps/_about.html", title=application.type.title, text=text, href=href, cluster=cluster, related=related
        )
    return Markup()
