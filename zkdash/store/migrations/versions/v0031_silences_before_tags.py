"""Put quotes around the cluster of a silence if it would now be read as tags.

A pattern such as env!=prod matched no cluster. As tags, it would silence all of them.
"""

import json
import re

import sqlalchemy as sa
from alembic import op

revision = "0031"
down_revision = "0030"


def upgrade() -> None:
    connection = op.get_bind()
    update = sa.text("UPDATE silences SET matchers = :matchers WHERE id = :id")
    for silence_id, stored in connection.execute(sa.text("SELECT id, matchers FROM silences")).all():
        matchers = json.loads(stored)
        clusters = matchers.get("clusters", [])
        if len(clusters) == 1 and re.search(r"=|!~|\s(?:not\s*)?in\s*\(", clusters[0]):
            quoted = matchers | {"clusters": [f'"{clusters[0]}"']}
            connection.execute(update, {"id": silence_id, "matchers": json.dumps(quoted)})
