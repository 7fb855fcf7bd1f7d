"""Every API operation responds to each role as the OpenAPI document says.

schemathesis is only imported when tests run: it takes over a second, and every worker collects this file.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, given, settings

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.api import SCHEMAS
from tests.support.website.routes import api_document

pytestmark = pytest.mark.gate

ROLES = ("viewer", "operator", "admin")
CONFIG = (
    """
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[alert:hook]
type = command
command = true
"""
    + "".join(f"[grant:{role}]\nusers = {role}\nrole = {role}\n" for role in ROLES)
    + "[grant:elsewhere]\nusers = stranger\nclusters = none\n"
)
OPERATIONS = [f"{method.upper()} {path}" for path, methods in api_document()["paths"].items() for method in methods]
WEBSOCKET = "GET /api/v1/events/stream"


@pytest.fixture(scope="module")
def zkdash(zookeeper: ZooKeeperServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZkDashProcess]:
    """A zkdash behind a proxy that names the user."""
    process = ZkDashProcess(tmp_path_factory.mktemp("zkdash"), CONFIG, f"up={zookeeper.address}").start()

    def is_connected() -> bool:
        answer = process.get("/api/v1/clusters/up", X_Forwarded_User="viewer")
        return bool(answer.json()["state"] == "CONNECTED")

    try:
        process.wait_for(is_connected, 10, "a session")
        yield process
    finally:
        process.close()


@pytest.fixture(scope="module")
def operations() -> dict[str, Any]:
    """Return the operations that schemathesis finds in the document, by their labels."""
    import schemathesis

    components = api_document()["components"] | {"schemas": SCHEMAS}
    document = schemathesis.openapi.from_dict(api_document() | {"components": components})
    return {found.ok().label: found.ok() for found in document.get_all_operations()}


@pytest.fixture(scope="module")
def session() -> Iterator[Any]:
    """One connection for all requests, which is much faster than one for each."""
    import requests

    with requests.Session() as one:
        one.trust_env = False
        yield one


@pytest.mark.parametrize("label", [label for label in OPERATIONS if label != WEBSOCKET])
def test_responses_for_each_role_match_the_document(
    zkdash: ZkDashProcess, operations: dict[str, Any], session: Any, label: str
) -> None:
    from schemathesis import GenerationMode
    from schemathesis.checks import not_a_server_error
    from schemathesis.specs.openapi import checks

    conforms = [checks.status_code_conformance, checks.content_type_conformance, checks.response_schema_conformance]
    cases = operations[label].as_strategy(generation_mode=GenerationMode.POSITIVE)

    @settings(
        max_examples=3,
        derandomize=True,
        database=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(case=cases)
    def ask(case: Any) -> None:
        for role in ("", "nobody", "stranger", *ROLES):
            headers = {"X-Forwarded-User": role} if role else {}
            if role in ROLES and "name" in case.path_parameters:
                case.path_parameters["name"] = "up"
            response = case.call(
                base_url=f"http://127.0.0.1:{zkdash.port}", headers=headers, session=session, timeout=patience_s()
            )
            case.validate_response(response, checks=[not_a_server_error, *conforms])
            if not role:
                assert response.status_code == 401
            if role == "nobody":
                assert response.status_code in (403, 404)

    ask()
