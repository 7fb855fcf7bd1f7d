"""The OpenAPI document is valid and complete, and real responses conform to it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from jsonschema import ValidationError
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from yarl import URL

from tests.support.deadlines import patience_s
from tests.support.network.http import Answer, request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.api import SCHEMAS, check, check_answer
from tests.support.website.routes import ROUTES, api_document, feature_of
from tests.support.website.signed import by_password, sign_in, user
from tests.support.website.site import running_site
from zkdash.demo import free_port
from zkdash.web.core.query import Query

ROOT = "/openapi"
TREE = {
    "/text": "grüße".encode(),
    "/binary": b"\xff\x00",
    "/empty": b"",
    "/settings": b"password=sesame",
    "/many/a": b"",
    "/many/b": b"",
    "/many/c": b"",
    "/patroni/initialize": b"7",
    "/patroni/members/a": b'{"role": "replica"}',
    "/patroni/members/b": b"no JSON",
}

# The path in the document, the requested URL, the expected status.
ASKED = [
    ("/api/v1/audit", "/api/v1/audit", 403),
    ("/api/v1/clusters", "/api/v1/clusters", 200),
    ("/api/v1/clusters", "/api/v1/clusters?x=1", 400),
    ("/api/v1/clusters/{name}", "/api/v1/clusters/up", 200),
    ("/api/v1/clusters/{name}", "/api/v1/clusters/gone", 200),
    ("/api/v1/clusters/{name}", "/api/v1/clusters/up?x=1", 400),
    ("/api/v1/clusters/{name}", "/api/v1/clusters/nope", 404),
    ("/api/v1/clusters/{name}/availability", "/api/v1/clusters/up/availability", 200),
    ("/api/v1/clusters/{name}/availability", "/api/v1/clusters/gone/availability", 200),
    ("/api/v1/clusters/{name}/availability", "/api/v1/clusters/up/availability?x=1", 400),
    ("/api/v1/clusters/{name}/availability", "/api/v1/clusters/nope/availability", 404),
    ("/api/v1/clusters/{name}/ensemble", "/api/v1/clusters/up/ensemble", 200),
    ("/api/v1/clusters/{name}/ensemble", "/api/v1/clusters/up/ensemble?x=1", 400),
    ("/api/v1/clusters/{name}/ensemble", "/api/v1/clusters/nope/ensemble", 404),
    ("/api/v1/clusters/{name}/servers/{server}", "/api/v1/clusters/up/servers/{zookeeper}", 200),
    ("/api/v1/clusters/{name}/servers/{server}", "/api/v1/clusters/up/servers/{zookeeper}?x=1", 400),
    ("/api/v1/clusters/{name}/servers/{server}", "/api/v1/clusters/up/servers/nobody:1", 404),
    ("/api/v1/clusters/{name}/series", "/api/v1/clusters/up/series", 200),
    ("/api/v1/clusters/{name}/series", "/api/v1/clusters/up/series?metric=fsynctime,avg_latency&points=10", 200),
    ("/api/v1/clusters/{name}/series", "/api/v1/clusters/up/series?metric=x", 400),
    ("/api/v1/clusters/{name}/series", "/api/v1/clusters/nope/series", 404),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/text", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/binary", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/empty", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/null", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/ephemeral", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/many&after=a&limit=1", 200),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/a/../b", 400),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/%01", 400),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?limit=1001", 400),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/forbidden", 403),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/nope", 404),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/nope/znodes", 404),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/gone/znodes", 503),
    ("/api/v1/clusters/{name}/znodes", "/api/v1/clusters/up/znodes?path=/many&sort=-size&limit=2&skip=1", 200),
    ("/api/v1/clusters/{name}/count", "/api/v1/clusters/up/count?path=/many", 200),
    ("/api/v1/clusters/{name}/count", "/api/v1/clusters/up/count?x=1", 400),
    ("/api/v1/clusters/{name}/count", "/api/v1/clusters/up/count?path=/nope", 404),
    ("/api/v1/clusters/{name}/count", "/api/v1/clusters/gone/count", 503),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export", 200),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?path=/text&stat=0&acl=0", 200),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?format=yaml", 200),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?format=zip", 200),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?format=xml", 400),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?at=yesterday", 400),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?at=2020-01-01T00:00", 404),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?path=/forbidden", 403),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/up/export?path=/nope", 404),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/nope/export", 404),
    ("/api/v1/clusters/{name}/export", "/api/v1/clusters/gone/export", 503),
    ("/api/v1/clusters/{name}/usage", "/api/v1/clusters/up/usage", 200),
    ("/api/v1/clusters/{name}/usage", "/api/v1/clusters/up/usage?path=/nope", 200),
    ("/api/v1/clusters/{name}/usage", "/api/v1/clusters/up/usage?x=1", 400),
    ("/api/v1/clusters/{name}/usage", "/api/v1/clusters/nope/usage", 404),
    ("/api/v1/clusters/{name}/usage", "/api/v1/clusters/gone/usage", 503),
    ("/api/v1/clusters/{name}/clients", "/api/v1/clusters/up/clients?watches=1&sort=oldest", 200),
    ("/api/v1/clusters/{name}/clients", "/api/v1/clusters/gone/clients", 200),
    ("/api/v1/clusters/{name}/clients", "/api/v1/clusters/up/clients?sort=size", 400),
    ("/api/v1/clusters/{name}/clients", "/api/v1/clusters/nope/clients", 404),
    ("/api/v1/forecasts", "/api/v1/forecasts?cluster=up", 200),
    ("/api/v1/forecasts", "/api/v1/forecasts?clusters=up", 400),
    ("/api/v1/clusters/{name}/checks", "/api/v1/clusters/up/checks", 200),
    ("/api/v1/clusters/{name}/checks", "/api/v1/clusters/up/checks?x=1", 400),
    ("/api/v1/clusters/{name}/checks", "/api/v1/clusters/nope/checks", 404),
    ("/api/v1/clusters/{name}/slowness", "/api/v1/clusters/up/slowness", 200),
    ("/api/v1/clusters/{name}/slowness", "/api/v1/clusters/up/slowness?x=1", 400),
    ("/api/v1/clusters/{name}/slowness", "/api/v1/clusters/nope/slowness", 404),
    ("/api/v1/clusters/{name}/losses", "/api/v1/clusters/up/losses?client=10.0.0.7", 200),
    ("/api/v1/clusters/{name}/losses", "/api/v1/clusters/up/losses?until=soon", 400),
    ("/api/v1/clusters/{name}/losses", "/api/v1/clusters/nope/losses", 404),
    ("/api/v1/clusters/{name}/changes", "/api/v1/clusters/up/changes?path=/a&operation=set,delete&limit=5", 200),
    ("/api/v1/clusters/{name}/changes", "/api/v1/clusters/up/changes?operation=steal", 400),
    ("/api/v1/clusters/{name}/changes", "/api/v1/clusters/nope/changes", 404),
    ("/api/v1/clusters/{name}/holder", "/api/v1/clusters/up/holder?path=/ephemeral", 200),
    ("/api/v1/clusters/{name}/holder", "/api/v1/clusters/up/holder?path=/text", 200),
    ("/api/v1/clusters/{name}/holder", "/api/v1/clusters/up/holder?path=/a/../b", 400),
    ("/api/v1/clusters/{name}/holder", "/api/v1/clusters/up/holder?path=/nope", 404),
    ("/api/v1/clusters/{name}/holder", "/api/v1/clusters/gone/holder", 503),
    ("/api/v1/clusters/{name}/watchers", "/api/v1/clusters/up/watchers?path=/text", 200),
    ("/api/v1/clusters/{name}/watchers", "/api/v1/clusters/up/watchers?x=1", 400),
    ("/api/v1/clusters/{name}/watchers", "/api/v1/clusters/nope/watchers", 404),
    ("/api/v1/clusters/{name}/watchers", "/api/v1/clusters/gone/watchers", 503),
    ("/api/v1/clusters/{name}/apps", "/api/v1/clusters/up/apps", 200),
    ("/api/v1/clusters/{name}/apps", "/api/v1/clusters/gone/apps", 200),
    ("/api/v1/clusters/{name}/apps", "/api/v1/clusters/up/apps?x=1", 400),
    ("/api/v1/clusters/{name}/apps", "/api/v1/clusters/nope/apps", 404),
    ("/api/v1/clusters/{name}/apps/{app}", "/api/v1/clusters/up/apps/patroni", 200),
    ("/api/v1/clusters/{name}/apps/{app}", "/api/v1/clusters/up/apps/patroni?x=1", 400),
    ("/api/v1/clusters/{name}/apps/{app}", "/api/v1/clusters/up/apps/kafka", 404),
    ("/api/v1/compare", "/api/v1/compare?left=up:/many&right=up:/", 200),
    ("/api/v1/compare", "/api/v1/compare?left=up:/text&right=up:/binary&acl=0&ignore=/x&fields=a", 200),
    ("/api/v1/compare", "/api/v1/compare?left=up:/nope&right=up:/", 200),
    ("/api/v1/compare", "/api/v1/compare", 400),
    ("/api/v1/compare", "/api/v1/compare?left=nope:/&right=up:/", 400),
    ("/api/v1/search", "/api/v1/search?name=m", 200),
    ("/api/v1/search", "/api/v1/search?data=%C3%BC&newer=1d&cluster=up&root=/text", 200),
    ("/api/v1/search", "/api/v1/search", 400),
    ("/api/v1/search", "/api/v1/search?name=(&name_as=regex", 400),
    ("/api/v1/search", "/api/v1/search?name=a&x=1", 400),
    ("/api/v1/events", "/api/v1/events", 200),
    ("/api/v1/events", "/api/v1/events?cluster=up&state=CONNECTED&after=0&before=100&limit=1", 200),
    ("/api/v1/events", "/api/v1/events?state=UP", 400),
    ("/api/v1/outages", "/api/v1/outages", 200),
    ("/api/v1/outages", "/api/v1/outages?kind=x", 400),
    ("/api/v1/outages/{id}", "/api/v1/outages/1", 200),
    ("/api/v1/outages/{id}", "/api/v1/outages/1?x=1", 400),
    ("/api/v1/outages/{id}", "/api/v1/outages/999", 404),
    ("/api/v1/events/{id}", "/api/v1/events/1", 200),
    ("/api/v1/events/{id}", "/api/v1/events/2", 200),
    ("/api/v1/events/{id}/story", "/api/v1/events/2/story", 404),
    ("/api/v1/events/{id}/story", "/api/v1/events/1/story", 200),
    ("/api/v1/events/{id}/story", "/api/v1/events/1/story?x=1", 400),
    ("/api/v1/events/{id}", "/api/v1/events/1?x=1", 400),
    ("/api/v1/events/{id}", "/api/v1/events/999", 404),
    ("/api/v1/events/stream", "/api/v1/events/stream", 426),
    ("/api/v1/events/stream", "/api/v1/events/stream?after=x", 400),
    ("/api/v1/incidents", "/api/v1/incidents", 200),
    ("/api/v1/incidents", "/api/v1/incidents?open=1&limit=1", 200),
    ("/api/v1/incidents", "/api/v1/incidents?open=2", 400),
    ("/api/v1/deliveries", "/api/v1/deliveries", 200),
    ("/api/v1/deliveries", "/api/v1/deliveries?incident=1&event=1", 200),
    ("/api/v1/incidents", "/api/v1/incidents?cluster=gone&rule=never-connected&severity=critical&before=9", 200),
    ("/api/v1/incidents/{id}", "/api/v1/incidents/1", 200),
    ("/api/v1/incidents/{id}", "/api/v1/incidents/1?x=1", 400),
    ("/api/v1/incidents/{id}", "/api/v1/incidents/99", 404),
    ("/api/v1/deliveries", "/api/v1/deliveries?route=hook&state=owed", 200),
    ("/api/v1/deliveries", "/api/v1/deliveries?state=lost", 400),
    ("/api/v1/deliveries/{id}", "/api/v1/deliveries/DELIVERY", 200),
    ("/api/v1/deliveries/{id}", "/api/v1/deliveries/DELIVERY?x=1", 400),
    ("/api/v1/deliveries/{id}", "/api/v1/deliveries/none", 404),
    ("/api/v1/silences", "/api/v1/silences", 200),
    ("/api/v1/silences", "/api/v1/silences?x=1", 400),
    ("/api/v1/silences/{id}", "/api/v1/silences/1", 200),
    ("/api/v1/silences/{id}", "/api/v1/silences/1?x=1", 400),
    ("/api/v1/silences/{id}", "/api/v1/silences/99", 404),
    ("/api/v1/alert-routes", "/api/v1/alert-routes", 200),
    ("/api/v1/alert-routes", "/api/v1/alert-routes?x=1", 400),
    ("/api/v1/alert-routes/{route}/replay", "/api/v1/alert-routes/hook/replay?since=1d&for=5s", 200),
    ("/api/v1/alert-routes/{route}/replay", "/api/v1/alert-routes/hook/replay?group_wait=soon", 400),
    ("/api/v1/alert-routes/{route}/replay", "/api/v1/alert-routes/none/replay", 404),
    ("/api/openapi.json", "/api/openapi.json", 200),
    ("/api/docs", "/api/docs", 200),
]


# Requests that change something, in order: method, path in the document, URL, body, expected status.
SILENCE = {"matchers": {"clusters": ["up"]}, "lasts": "1h", "reason": "a new kernel", "by": "Ann"}
ACTED: list[tuple[str, str, str, Any, int]] = [
    (
        "POST",
        "/api/v1/incidents/{id}/acknowledge",
        "/api/v1/incidents/1/acknowledge",
        {"by": "Ann", "note": "on it"},
        200,
    ),
    ("POST", "/api/v1/incidents/{id}/acknowledge", "/api/v1/incidents/1/acknowledge", {}, 400),
    ("POST", "/api/v1/incidents/{id}/acknowledge", "/api/v1/incidents/99/acknowledge", {"by": "Ann"}, 404),
    ("POST", "/api/v1/incidents/{id}/unacknowledge", "/api/v1/incidents/1/unacknowledge", {"by": "Ann"}, 200),
    ("POST", "/api/v1/incidents/{id}/unacknowledge", "/api/v1/incidents/1/unacknowledge", {"by": 7}, 400),
    ("POST", "/api/v1/incidents/{id}/unacknowledge", "/api/v1/incidents/99/unacknowledge", {}, 404),
    ("POST", "/api/v1/deliveries/{id}/resend", "/api/v1/deliveries/DELIVERY/resend", {"by": "Ann"}, 202),
    ("POST", "/api/v1/deliveries/{id}/resend", "/api/v1/deliveries/DELIVERY/resend", {"to": "me"}, 400),
    ("POST", "/api/v1/deliveries/{id}/resend", "/api/v1/deliveries/none/resend", {}, 404),
    ("POST", "/api/v1/silences", "/api/v1/silences", SILENCE, 201),
    ("POST", "/api/v1/silences", "/api/v1/silences", {**SILENCE, "matchers": {}}, 400),
    ("DELETE", "/api/v1/silences/{id}", "/api/v1/silences/1?by=Ann", None, 200),
    ("DELETE", "/api/v1/silences/{id}", "/api/v1/silences/1?who=Ann", None, 400),
    ("DELETE", "/api/v1/silences/{id}", "/api/v1/silences/1?by=Ann", None, 409),
    ("DELETE", "/api/v1/silences/{id}", "/api/v1/silences/99", None, 404),
    ("POST", "/api/v1/alert-routes/{route}/test", "/api/v1/alert-routes/hook/test", {"by": "Ann"}, 202),
    ("POST", "/api/v1/alert-routes/{route}/test", "/api/v1/alert-routes/hook/test", {"to": "me"}, 400),
    ("POST", "/api/v1/alert-routes/{route}/test", "/api/v1/alert-routes/none/test", {}, 404),
]


@pytest.fixture(scope="module")
def zkdash(
    zookeeper: ZooKeeperServer, root_client: KazooClient, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ZkDashProcess]:
    """A zkdash with a connected cluster, one that was never connected, an open incident and a pending delivery."""
    client = root_client
    for path, value in TREE.items():
        client.create(ROOT + path, value, makepath=True)
    client.create(f"{ROOT}/null", None)
    client.create(f"{ROOT}/ephemeral", b"x", ephemeral=True)
    client.create(f"{ROOT}/forbidden", b"x", acl=[make_digest_acl("ann", "secret", all=True)])
    config = f"""
[masking]
unmask_without_sign_in = yes
[zookeeper:gone]
servers = 127.0.0.1:{free_port()}
session_timeout = 2
[alert:hook]
type = webhook
url = http://127.0.0.1:{free_port()}/
"""
    clusters = f"up={zookeeper.address}{ROOT}"
    process = ZkDashProcess(tmp_path_factory.mktemp("zkdash"), config, clusters).start()
    try:
        process.wait_state("up", "CONNECTED", 10)
        process.wait_for(lambda: process.api("/deliveries")["deliveries"], 10, "a delivery")
        process.wait_for(lambda: process.api("/clusters/up/ensemble")["servers"], 10, "the server to be probed")
        assert act(process, "POST", "/api/v1/silences", SILENCE).status == 201
        yield process
    finally:
        process.close()
        client.delete(f"{ROOT}/forbidden")
        client.delete(ROOT, recursive=True)


def act(zkdash: ZkDashProcess, method: str, address: str, body: Any = None, **headers: str) -> Answer:
    """Send a request that changes something, as a script does."""
    sent = None if body is None else json.dumps(body).encode()
    kind = {} if body is None else {"Content-Type": "application/json"}
    return request(zkdash.port, method, address, headers=kind | headers, body=sent)


def real(zkdash: ZkDashProcess, address: str) -> str:
    """Return the URL with the id of an existing delivery filled in."""
    if "DELIVERY" not in address:
        return address
    return address.replace("DELIVERY", zkdash.api("/deliveries")["deliveries"][-1]["id"])


@pytest.mark.gate
def test_the_document_is_valid_openapi() -> None:
    from openapi_spec_validator import OpenAPIV31SpecValidator  # imported here because it takes half a second

    OpenAPIV31SpecValidator(api_document()).validate()  # type: ignore[arg-type]  # it takes any mapping


def test_every_route_of_the_api_is_in_the_document_and_no_other() -> None:
    assert sorted((path, method) for path, item in api_document()["paths"].items() for method in item) == sorted(
        (route.path, route.method.lower()) for route in ROUTES if route.path.startswith("/api/")
    )


def is_tested_by_its_feature(path: str) -> bool:
    """Return whether an operation that isn't in ASKED belongs to a feature whose tests call `fits_document`."""
    if any(asked == path for asked, _, _ in ASKED):
        return False
    (feature,) = {feature_of(route) for route in ROUTES if route.path == path}
    return any("fits_document(" in file.read_text() for file in Path(__file__).parents[1].glob(f"{feature}/test_*.py"))


def test_every_documented_response_is_tested() -> None:
    """Every documented response to a GET is tested here or in another file."""
    promised = {
        (path, int(status))
        for path, item in api_document()["paths"].items()
        if "get" in item
        for status in item["get"]["responses"]
    }
    elsewhere = {(path, 503) for path in api_document()["paths"] if "/clusters" not in path}
    # for people without a session or a role: tests/web/api/test_api_by_role.py
    elsewhere |= {(path, status) for path in api_document()["paths"] for status in (401, 403)}
    elsewhere |= {(f"/api/v1/clusters/{{name}}/{what}", 503) for what in ("availability", "series")}
    elsewhere |= {("/api/v1/audit", 200), ("/api/v1/audit", 400)}  # for admins: tests/features/account/test_audit.py
    elsewhere |= {(path, status) for path, status in promised if is_tested_by_its_feature(path)}
    # tests/integration/test_huge_lists.py
    elsewhere |= {(f"/api/v1/clusters/{{name}}/{what}", 409) for what in ("znodes", "export")}
    elsewhere |= {("/api/v1/events/stream", 101), ("/api/v1/events/stream", 403)}
    assert promised - elsewhere == {(path, status) for path, _, status in ASKED} - elsewhere


def find_used_schemas(part: object) -> set[str]:
    """Return the schemas that a part of the document refers to, directly or not."""
    names = set(re.findall(r"#/components/schemas/(\w+)", str(part)))
    return names.union(*(find_used_schemas(SCHEMAS[name]) for name in names))


def test_every_schema_is_either_a_closed_request_or_an_open_response() -> None:
    operations = [operation for item in api_document()["paths"].values() for operation in item.values()]
    schemas = api_document()["components"]["schemas"]
    closed = {name for name, schema in schemas.items() if schema.get("additionalProperties") is False}

    assert find_used_schemas([operation.get("requestBody") for operation in operations]) == closed
    assert find_used_schemas([operation["responses"] for operation in operations]) == schemas.keys() - closed


def test_check_of_responses_fails_on_a_field_that_the_document_lacks() -> None:
    with pytest.raises(ValidationError, match="'extra' was unexpected"):
        check(SCHEMAS["Problem"]["properties"]["errors"], [{"field": "by", "detail": "Too long.", "extra": 1}])


@pytest.mark.parametrize(("path", "address", "status"), ASKED, ids=[f"{address}" for _, address, _ in ASKED])
def test_responses_match_the_document(
    zkdash: ZkDashProcess, zookeeper: ZooKeeperServer, path: str, address: str, status: int
) -> None:
    answer = zkdash.get(real(zkdash, address.replace("{zookeeper}", zookeeper.address)))
    assert answer.status == status
    check_answer(path, answer)


def find_defaults(operation: dict[str, Any]) -> dict[str, str]:
    """Return what a generated client sends if its caller sets nothing."""
    schemas = {parameter["name"]: parameter["schema"] for parameter in operation.get("parameters", ())}
    return {name: str(schema["default"]) for name, schema in schemas.items() if "default" in schema}


DEFAULTS = {
    (method, path): defaults
    for path, item in api_document()["paths"].items()
    for method, operation in item.items()
    if (defaults := find_defaults(operation))
}
TIMES = re.compile(
    r'\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b|"(elapsed|up|down|not_monitored|longest_outage|ratio|percent|\w+_ms)":[\d.e-]+'
)


def list_valid_urls(path: str) -> list[str]:
    return [url for asked, url, status in ASKED if (asked, status) == (path, 200)] or [path.replace("{name}", "up")]


@pytest.mark.parametrize(("method", "path"), DEFAULTS)
def test_documented_defaults_equal_sending_nothing(zkdash: ZkDashProcess, method: str, path: str) -> None:
    def ask(url: URL) -> tuple[int, str]:
        answer = act(zkdash, method.upper(), str(url))
        assert answer.status == (403 if path == "/api/v1/audit" else 200), answer.text
        return answer.status, TIMES.sub("", answer.body.decode(errors="replace"))

    def compare(plain: URL) -> None:
        filled = plain.with_query(DEFAULTS[method, path] | dict(plain.query))
        # A probe or a retry may change the data between two requests.
        zkdash.wait_for(lambda: ask(plain) == ask(filled), 0, f"{filled} to equal {plain}")

    for url in list_valid_urls(path):
        compare(URL(url))


async def test_documented_numbers_and_flags_are_those_of_the_handlers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With little data, responses are equal even if a limit differs."""
    used: dict[str, str] = {}

    def record(read: Any) -> Any:
        def read_and_record(query: Query, name: str, **options: Any) -> Any:
            value = read(query, name, **options)
            used[name] = str(int(value) if isinstance(value, bool) else value)
            return value

        return read_and_record

    monkeypatch.setattr(Query, "integer", record(Query.integer))
    monkeypatch.setattr(Query, "flag", record(Query.flag))
    async with running_site(tmp_path, "prod", access=by_password(tmp_path, user("root"))) as site:
        await sign_in(site, "root")
        for (method, path), defaults in DEFAULTS.items():
            used.clear()
            async with site.client.request(method, path.replace("{name}", "prod")):
                pass
            assert {name: used.get(name, value) for name, value in defaults.items()} == defaults, path
            assert "limit" in used or "limit" not in defaults, path

        filled = URL("/api/v1/audit").with_query(DEFAULTS["get", "/api/v1/audit"])
        assert await site.text(str(filled)) == await site.text("/api/v1/audit")


def test_request_bodies_have_no_defaults_that_would_need_the_same_tests() -> None:
    for name, schema in SCHEMAS.items():
        assert not any("default" in field for field in schema["properties"].values()), name


def test_search_and_compare_return_objects_and_compare_requires_both_sides() -> None:
    for path, required in {"/api/v1/search": [], "/api/v1/compare": ["left", "right"]}.items():
        operation = api_document()["paths"][path]["get"]
        assert operation["responses"]["200"]["content"]["application/x-ndjson"]["schema"]["type"] == "object"
        assert [parameter["name"] for parameter in operation["parameters"] if parameter.get("required")] == required


def test_actions_respond_as_documented(zkdash: ZkDashProcess) -> None:
    for method, path, address, body, status in ACTED:
        answer = act(zkdash, method, real(zkdash, address), body)
        assert (address, answer.status) == (address, status)
        check_answer(path, answer, method)


DONE_BY_API = [
    (route.method, route.path) for route in ROUTES if route.method != "GET" and route.path.startswith("/api/")
]


@pytest.mark.parametrize(("method", "path"), DONE_BY_API)
def test_actions_refuse_cross_site_requests_and_wrong_content_types(
    zkdash: ZkDashProcess, method: str, path: str
) -> None:
    address = real(zkdash, path.replace("{id}", "DELIVERY" if "deliveries" in path else "1").replace("{route}", "hook"))
    address = address.replace("{name}", "prod").replace("{app}", "kafka")
    refused = [{"Origin": "https://evil.example"}, {"Sec-Fetch-Site": "cross-site"}, {"User-Agent": "Mozilla/5.0"}]
    for headers in refused:
        answer = act(zkdash, method, address, {}, **headers)
        assert answer.status == 403, headers
        check_answer(path, answer, method)
    if "requestBody" in api_document()["paths"][path][method.lower()]:
        form = request(zkdash.port, method, address, headers={"Content-Type": "text/plain"}, body=b"{}")
        long = act(zkdash, method, address, {"by": "x" * 70_000})
        assert (form.status, long.status) == (415, 413)
        check_answer(path, form, method)
        check_answer(path, long, method)


async def test_stream_messages_match_their_schema(zkdash: ZkDashProcess) -> None:
    base = f"http://127.0.0.1:{zkdash.port}"
    url = f"{base}/api/v1/events/stream?after=0"
    async with aiohttp.ClientSession() as session, session.ws_connect(url) as listener:
        kinds = set()
        while kinds != {"state", "notice"}:
            message = await listener.receive_json(timeout=patience_s())
            check({"$ref": "#/components/schemas/Event"}, message)
            kinds.add(message["kind"])


def test_cross_site_request_is_refused_as_documented(zkdash: ZkDashProcess) -> None:
    answer = zkdash.get("/api/v1/events/stream", Origin="https://evil.example")
    assert answer.status == 403
    check_answer("/api/v1/events/stream", answer)


def test_znode_json_distinguishes_text_bytes_null_and_empty(zkdash: ZkDashProcess) -> None:
    def data(path: str) -> tuple[object, object]:
        znode = zkdash.api(f"/clusters/up/znodes?path={path}")
        return znode["data"], znode["encoding"]

    assert data("/text") == ("grüße", "utf-8")
    assert data("/binary") == ("/wA=", "base64")
    assert data("/empty") == ("", "utf-8")
    assert data("/null") == (None, None)


def test_children_are_paged(zkdash: ZkDashProcess) -> None:
    first = zkdash.api("/clusters/up/znodes?path=/many&limit=2")
    assert (first["children"], first["next"]) == ([{"name": "a"}, {"name": "b"}], "b")
    second = zkdash.api(f"/clusters/up/znodes?path=/many&limit=2&after={first['next']}")
    assert (second["children"], second["next"]) == ([{"name": "c"}], None)
    assert second["stat"]["num_children"] == 3


@pytest.mark.main_way
def test_api_page_lists_every_operation_and_schema(zkdash: ZkDashProcess) -> None:
    page = zkdash.get("/api/docs").text
    for path, item in api_document()["paths"].items():
        for method in item:
            assert f"{method.upper()} {path}<" in page
    for name in SCHEMAS:
        assert f'id="schema-{name}"' in page
    assert page.count("<dt><code>401</code></dt>") == 1
    assert "Errors: 400, 401, 403" in page
