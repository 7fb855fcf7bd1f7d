"""What a configuration does, asked of the code that decides it in a running zkdash."""

from __future__ import annotations

import json
from types import SimpleNamespace
from unittest.mock import MagicMock

from zkdash.access.groups import read_groups_header
from zkdash.access.service import AccessService
from zkdash.access.sharing import TeamScope
from zkdash.alerts import silences
from zkdash.alerts.incidents import Incident
from zkdash.alerts.planner import route_matches_incident
from zkdash.common.events import Cause, Severity
from zkdash.features.alerts import rule_limits
from zkdash.features.sharing import owners
from zkdash.rules.catalog import incident_types
from zkdash.znodes.masking import mask
from zkdash.znodes.masking.rules import compile_rules

STUB = MagicMock()


class Effect:
    def __init__(self, config):
        self.config = config
        self._access = AccessService(STUB, lambda: config, STUB, STUB)

    def masks(self, data="MARKER", path="/app"):
        return b"MARKER" not in mask(data.encode(), path, compile_rules(self.config.masking))

    def lets_read(self, user, groups="", cluster="prod", path="/"):
        return self.permissions(user, groups).sees(cluster, path)

    def permissions(self, user, groups=""):
        """`groups` are a proxy's header."""
        return self._access.permissions(user, read_groups_header([groups]))

    def denies(self, user, group="", cluster="prod", path="/"):
        grants = self._access.permissions(user, (group,) if group else ()).grants
        return any(grant.is_denial and grant.covers(cluster, path) for grant in grants)

    def list_clusters_of_view(self):
        (view,) = self.config.sharing.views
        dashboard = SimpleNamespace(access=self._access, config=self.config)
        permissions = owners._get_declared_permissions(dashboard, TeamScope(patterns=view.clusters, paths=view.paths))
        return [
            each.name
            for each in self.config.clusters
            if view.shows(each.identity) and permissions.sees_cluster(each.name)
        ]

    def list_routes(self, rule, subject=""):
        """Return the routes that get a critical alert of the first cluster while all silences are active."""
        cluster = self.config.clusters[0]
        alert = build_alert(cluster, rule, Severity.CRITICAL, subject)
        if any(each.covers(cluster.identity) and each.matches_problem(alert) for each in self._silences().values()):
            return []
        return [route.name for route in self._match_routes(cluster, alert)]

    def list_facts(self):
        """Return what the configuration does, as pairs of the section that causes it and a sentence."""
        names = [name for name in ("password", "token") if self.masks(json.dumps({name: "MARKER"}))]
        facts = {("masking", f"masks {name}") for name in names}
        for cluster in self.config.clusters:
            name = min(cluster.former_names or [cluster.name])
            facts |= {(section, f"{fact} of {name}") for section, fact in self._list_facts_of_cluster(cluster)}
        return facts

    def _list_facts_of_cluster(self, cluster):
        config, identity = self.config, cluster.identity
        yield "zookeeper", "watches the servers"
        for section, alert in self._list_possible_alerts(cluster):
            for route in self._match_routes(cluster, alert):
                for receiver in filter(None, (route.name, route.escalate_to)):
                    yield section or f"alert:{receiver}", f"{receiver} gets {alert.severity} {alert.rule}"

        yield from ((f"silence:{name}", "mutes") for name, each in self._silences().items() if each.covers(identity))
        yield from ((f"grant:{each.name}", "covers") for each in config.access.grants if each.covers(identity))
        yield from ((f"status:{each.name}", "shows") for each in config.sharing.statuses if each.shows(identity))
        yield from ((each.section, "shows") for each in config.sharing.views if each.shows(identity))
        if config.access.sign_in != "none":
            yield "access", "keeps outsiders out"
            for path in ("/app", "/secrets"):
                may_read = self.lets_read("bob", cluster=cluster.name, path=path)
                yield "access", f"bob reads {path}" if may_read else f"hides {path}"

    def _list_possible_alerts(self, cluster):
        for rule in incident_types().values():
            settings = None if rule.name == "znode" else rule_limits.get_settings(rule, cluster.name, self.config)
            for severity in rule_limits.describe_limits(rule, settings).by_severity:
                yield "", build_alert(cluster, rule.name, severity)
        for rule in self.config.znode_rules:
            if rule.covers(cluster.identity):
                yield f"rule:{rule.name}", build_alert(cluster, "znode", Severity(rule.severity))

    def _match_routes(self, cluster, alert):
        lookup = SimpleNamespace(affected_clusters=lambda _: [cluster.name], identify=lambda _: cluster.identity)
        return [route for route in self.config.alerts if route_matches_incident(route, alert, lookup)]

    def _silences(self):
        return {each.name: silences._config_to_draft(each).matchers for each in self.config.silences}


def build_alert(cluster, rule, severity, subject=""):
    return Incident(0, cluster.name, rule, subject, severity, Cause.FIRING, "", 0, 0, 0)
