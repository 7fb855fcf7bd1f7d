"""Nothing blocks zkdash's event loop. In a test that runs alone, a zkdash fails it by a callback of over 100 ms."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree, wide
from tests.support.website.routes import ROUTES
from zkdash.demo import sample_data

CHILDREN = 2_000
LARGE_JSON = b"[%s]" % b",".join(b'{"password": "secret", "number": %d}' % number for number in range(20_000))
HEAVY_URLS = (
    "/clusters/prod/znodes/large",
    "/clusters/prod/znodes/large?view=hex",
    "/clusters/prod/znodes/wide?tab=children",
    "/api/v1/search?name=doc",
    "/api/v1/compare?left=prod:/wide&right=prod:/apps",
    "/api/v1/clusters/prod/znodes?path=/large",
)


@pytest.mark.realtime
def test_no_page_and_no_operation_blocks_the_event_loop(tree: Tree, zkdash: Callable[..., ZkDashProcess]) -> None:
    znodes = {**sample_data.build_orders_znodes(), "/wide": b"", "/large": LARGE_JSON}
    sample_data.create_znodes(tree.client, {f"{tree.root}{path}": value for path, value in znodes.items()})
    wide(Tree(tree.server, tree.client, f"{tree.root}/wide"), CHILDREN, b"{}")
    dash = zkdash(config=f"[zookeeper:prod]\nservers = {tree.address}\nrecord = /\n").start()
    dash.wait_state("prod", "CONNECTED")

    for url in HEAVY_URLS:
        assert dash.get(url).status == 200, url
    for route in ROUTES:
        url = route.name.replace("{name}", "prod")
        if route.method == "GET" and "{" not in url:
            assert dash.get(url).status < 500, url

    dash.close()  # fails if it has logged a slow callback
