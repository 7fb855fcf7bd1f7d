"""Which silences a team may know of. That of another team's application would say that it's in trouble. Pure."""

from collections.abc import Iterable

from zkdash.alerts.incidents import Incident
from zkdash.alerts.silences import Matchers
from zkdash.apps.application import application_types
from zkdash.common.team_paths import TeamPaths, concerns, to_stored_paths
from zkdash.rules.catalog import is_about_data


def is_for_other_teams(matchers: Matchers, team: TeamPaths, own_alerts: Iterable[Incident]) -> bool:
    """Return whether a silence only names applications and znodes, and none that is known to be the team's."""
    subjects = [subject.partition(" ") for subject in matchers.subjects if not subject.startswith("!")]
    if team is None or not subjects or "*" in matchers.subjects:
        return False

    has_only_rules_about_data = bool(matchers.rules) and all(map(is_about_data, matchers.rules))
    may_name_server = any(not path and name.rstrip("*") not in application_types() for name, _, path in subjects)
    if may_name_server and not has_only_rules_about_data:
        return False

    if any(path.startswith("/") and concerns(to_stored_paths([path]), team) for _, _, path in subjects):
        return False
    return not any(map(matchers.matches_problem, own_alerts))
