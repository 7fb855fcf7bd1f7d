"""What people have done about an incident. Its log has a line of JSON for each response, and only grows."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Literal, NamedTuple


class Response(NamedTuple):
    """`at` is UTC ms. "noted" is the note of somebody who came too late to acknowledge."""

    at: int
    by: str
    note: str = ""
    kind: Literal["acknowledged", "unacknowledged", "noted"] = "acknowledged"


def parse_responses(log: str) -> list[Response]:
    return [Response(*json.loads(line)) for line in log.splitlines()]


def format_responses(responses: Iterable[Response]) -> str:
    return "".join(f"{json.dumps(response)}\n" for response in responses)
