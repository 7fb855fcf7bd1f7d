"""How clusters were configured at each time. Each list of clusters is loaded at its time."""

from __future__ import annotations

import pytest

from tests.support.website.site import config_of
from zkdash.alerts.silences import Matchers, Silence, SilenceSource
from zkdash.config.clusters import group_by_ensemble
from zkdash.store.periods import FOREVER
from zkdash.timeline.cluster_log import ClusterLog, ClusterVersion, advance_versions

ELSEWHERE = (("zk9.example", 2181),)
PROD, TEST = (("env", "prod"),), (("env", "test"),)
KAFKA, SOLR = config_of("kafka"), config_of("solr")


def load(clusters_by_time, **options):
    versions = []
    for at, clusters in clusters_by_time.items():
        by_name = {each.name: each for each in clusters}
        ensembles = [[by_name[name] for name in paths] for paths in {*map(tuple, group_by_ensemble(clusters).values())}]
        new_names = {former: each.name for each in clusters for former in each.former_names}
        versions = advance_versions(versions, sorted(ensembles, key=str), at, new_names=new_names, **options)
    return ClusterLog(ClusterVersion.from_row(version.to_row()) for version in versions)


def is_found(log, reader, owner, since, until):
    return any(
        owner in rows.clusters and rows.began_since <= since < rows.began_until and until >= rows.ended_since
        for rows in log.find_shared_rows([reader])
    )


MOVED = config_of("solr", servers=ELSEWHERE)
HISTORIES = {
    "neighbour is removed": ({100: [KAFKA, SOLR], 200: [SOLR]}, [True, True, True, None]),
    "it's removed": ({100: [KAFKA, SOLR], 200: [KAFKA]}, [True, True, True, False]),
    "it's added": ({100: [KAFKA], 200: [KAFKA, SOLR]}, [True, False, True, True]),
    "it moves away": ({100: [KAFKA, SOLR], 200: [KAFKA, MOVED]}, [True, True, True, False]),
    "it moves in": ({100: [KAFKA, MOVED], 200: [KAFKA, SOLR]}, [False, False, True, True]),
    "neighbour moves in": (
        {100: [KAFKA, MOVED], 200: [config_of("kafka", servers=ELSEWHERE), MOVED]},
        [False] * 3 + [True],
    ),
    "it's probed differently": (
        {100: [KAFKA, config_of("solr", probe=False)], 200: [config_of("solr", probe=False)]},
        [False] * 4,
    ),
    "it's renamed": ({100: [KAFKA, config_of("a")], 200: [KAFKA, config_of("solr", former_names=("a",))]}, [True] * 4),
}


@pytest.mark.parametrize("history", HISTORIES)
def test_alert_of_kafka_is_about_solr_if_they_shared_servers_at_its_time(history):
    """The alerts are from before the log began, before the change, across it, and after it."""
    clusters_by_time, expected = HISTORIES[history]
    log = load(clusters_by_time)
    for times, is_shared in zip([(10, 20), (110, 120), (190, 210), (220, 230)], expected, strict=True):
        if is_shared is not None:
            assert ("solr" in log.list_neighbours("kafka", *times), is_found(log, "solr", "kafka", *times)) == (
                is_shared,
            ) * 2


def test_paths_that_were_added_one_by_one_need_few_conditions():
    paths = [config_of(f"path-{number}") for number in range(40)]
    log = load({100 + count: paths[:count] for count in range(1, 41)})
    assert len(log.find_shared_rows(["path-20"])) == 2  # before the log, and since it was added


def test_unchanged_reload_adds_no_version():
    assert len(load({100: [KAFKA, SOLR], 200: [SOLR, KAFKA]}).versions) == 2


def test_cluster_that_discovery_has_not_listed_yet_stays():
    log = load({100: [KAFKA, SOLR], 200: [KAFKA]}, may_be_discovered=lambda _cluster: True)
    assert log.find_last_time_with("kafka", {"solr"}.__contains__) == FOREVER


def test_change_after_the_clock_was_set_back_is_still_the_latest():
    log = load({500: [config_of("a", tags=PROD)], 100: [config_of("a", tags=TEST)]})
    assert [each.identity.tags for each in log.list_identities("a")] == [PROD, TEST]


def tagged(tags):
    return [config_of("a", tags=tags)]


RENAMED = {100: [config_of("dev-a")], 200: [config_of("a", former_names=("dev-a",))], 300: [config_of("a")]}


@pytest.mark.parametrize(
    ("clusters_by_time", "selector", "expected"),
    [
        pytest.param({100: tagged(PROD), 200: tagged(TEST)}, "env=prod", [(150, 200)], id="tagged out"),
        pytest.param({100: tagged(TEST), 200: tagged(PROD)}, "env=prod", [(200, 350)], id="tagged in"),
        pytest.param({100: tagged(PROD), 400: tagged(TEST)}, "env=prod", [(150, 350)], id="tagged out afterwards"),
        pytest.param({100: tagged(TEST), 400: tagged(PROD)}, "env=prod", [], id="tagged in afterwards"),
        pytest.param({100: tagged(PROD), 200: tagged(TEST)}, "a", [(150, 350)], id="by name"),
        pytest.param({100: tagged(PROD), 200: tagged(TEST), 300: tagged(PROD)}, "env=prod", [(150, 200), (300, 350)]),
        pytest.param({100: tagged(PROD), 400: []}, "env=prod", [(150, 350)], id="removed"),
        pytest.param(RENAMED, "dev-*", [(150, 200)], id="renamed out"),
        pytest.param(RENAMED, "a*", [(200, 350)], id="renamed in"),
        pytest.param(RENAMED, "a", [(150, 350)], id="whose name the rename has replaced"),
    ],
)
def test_silence_covers_a_cluster_while_it_selected_it(clusters_by_time, selector, expected):
    silence = Silence(1, Matchers(clusters=(selector,)), 150, 350, "", "upgrade", "ada", SilenceSource.API, 120)
    parts = silence.list_parts(load(clusters_by_time).list_identities("a"))
    assert [(part.starts_at, part.ended_at or part.ends_at) for part in parts] == expected
