import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.website.signed import OURS
from tests.support.website.site import running_site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.team_paths import to_stored_paths

ZNODES = ["/jobs/billing/a", "/jobs/billing/b", "/jobs/search", "/jobs/nobody"]
ACTIONS = [
    ("/api/v1/incidents/1/acknowledge", "json"),
    ("/alerts/incidents/1/acknowledge", "data"),
    ("/acknowledge", "data"),
]


@pytest.mark.parametrize(("url", "body"), ACTIONS)
@pytest.mark.parametrize(("teams", "covered"), [([], ZNODES), (["billing", "search"], ZNODES[:2])])
async def test_acknowledging_a_znode_covers_only_those_of_the_same_teams(tmp_path, teams, covered, url, body):
    async with receiver() as hook:
        routes = (route(hook), *(route(hook, team, paths=(f"/jobs/{team}",)) for team in teams))
        async with running_site(tmp_path, "a", routes=routes) as site:
            for path in ZNODES:
                about = {"rule": "znode", "subject": f"jobs {path}", "paths": to_stored_paths([path])}
                event = Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, severity=Severity.CRITICAL, **about)
                site.platform.events.record(event)
            await site.settled()

            fields = {"by": "ada", "clusters": "a"} if url == "/acknowledge" else {"by": "ada"}
            await site.client.post(url, **{body: fields}, headers=OURS, raise_for_status=True)

            alerts = reversed(await site.platform.alerts.incidents())
            assert [each.subject.removeprefix("jobs ") for each in alerts if each.is_acknowledged] == covered
