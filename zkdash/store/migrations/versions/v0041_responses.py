"""Store what later changes used to erase: every acknowledgement of an incident, and the applications in an outage."""

import json

import sqlalchemy as sa
from alembic import op

revision = "0041"
down_revision = "0040"


def upgrade() -> None:
    op.add_column("incidents", sa.Column("response_log", sa.Text(), nullable=False, server_default=""))
    op.add_column("outages", sa.Column("applications", sa.Text()))

    connection = op.get_bind()
    open_and_acknowledged = sa.text(
        "SELECT id, acknowledged_at, acknowledged_by, acknowledged_note FROM incidents"
        " WHERE resolved_at IS NULL AND acknowledged_at IS NOT NULL"
    )
    update = sa.text("UPDATE incidents SET response_log = :line WHERE id = :id")
    for incident_id, at, by, note in connection.execute(open_and_acknowledged).all():
        connection.execute(update, {"id": incident_id, "line": json.dumps([at, by, note, "acknowledged"]) + "\n"})
