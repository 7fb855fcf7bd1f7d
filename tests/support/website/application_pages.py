"""What the pages of applications show."""

from __future__ import annotations

from types import SimpleNamespace

from zkdash.access.policies import MEMBER
from zkdash.apps.application import ApplicationStatus
from zkdash.web.components.applications import build_application_url
from zkdash.web.core.rendering import fragment

SUMMARIES = {
    "asab": ("asab", "3 instances of 2 services, 2 need attention"),
    "bookkeeper": ("bookkeeper", "1 bookie"),
    "bookkeeper-pulsar": ("bookkeeper", "2 bookies"),
    "clickhouse": ("clickhouse", "2 replicated tables, 4 replicas"),
    "clickhouse-replica-down": ("clickhouse", "2 replicated tables, 2 replicas down"),
    "dubbo": ("dubbo", "2 interfaces"),
    "dubbo-services": ("discovery", "1 service, 1 instance"),
    "druid": ("druid", "6 servers"),
    "flink": ("flink", "shop: 2 jobs, 1 standby"),
    "hadoop-hdfs": ("hadoop", "shop: nn2 is the active name node"),
    "hadoop-yarn": ("hadoop", "shop-yarn: rm2 is the active resource manager"),
    "hbase": ("hbase", "master localhost:16101, 1 region server"),
    "helix": ("helix", "helix-shop: 3 instances, 1 resource"),
    "hiveserver2": ("hiveserver2", "3 servers, 1 engine"),
    "nifi": ("nifi", "2 nodes"),
    "patroni": ("patroni", "shopdb: primary pg3, 2 of 3 members"),
    "pulsar": ("pulsar", "2 brokers, leader 127.0.0.1:30341"),
    "solr": ("solr", "2 nodes, 2 collections"),
    "solr-down": ("solr", "0 of 2 nodes, 2 collections, 3 shards unavailable"),
    "spark": ("spark", "2 masters, 1 worker, 0 applications"),
}


def rendered(status: ApplicationStatus, path: str = "") -> str:
    cluster = SimpleNamespace(name="prod", label="Production", status=SimpleNamespace(state="CONNECTED"))
    cluster.may_see_all = lambda _path: True
    return str(
        fragment(
            "apps/_application.html",
            cluster=cluster,
            application=status,
            model=status.model,
            path=path,
            url=build_application_url,
            clients={},
            policy=MEMBER,
        )
    )
