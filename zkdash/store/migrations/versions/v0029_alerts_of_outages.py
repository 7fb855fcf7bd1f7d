"""Store which alerts belong to an outage. The recorder derives that for existing records in the background."""

import sqlalchemy as sa
from alembic import op

revision = "0029"
down_revision = "0028"


def upgrade() -> None:
    id_type = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
    op.create_table(
        "outage_alerts",
        sa.Column("outage_id", id_type, nullable=False),
        sa.Column("incident_id", id_type, nullable=False),
        sa.Column("cluster", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("outage_id", "incident_id", name="pk_outage_alerts"),
        sa.ForeignKeyConstraint(["outage_id"], ["outages.id"], name="fk_outage_alerts_outage_id", ondelete="CASCADE"),
        sa.ForeignKeyConstraint(
            ["incident_id"], ["incidents.id"], name="fk_outage_alerts_incident_id", ondelete="CASCADE"
        ),
    )
    op.create_index(
        "ix_outage_alerts_incident_id_cluster_outage_id", "outage_alerts", ["incident_id", "cluster", "outage_id"]
    )

    op.add_column("outages", sa.Column("linked_revision", sa.BigInteger(), nullable=False, server_default="0"))
    op.add_column("outage_progress", sa.Column("last_alert_id", sa.BigInteger(), nullable=False, server_default="0"))
    op.execute("UPDATE outage_progress SET last_alert_id = (SELECT coalesce(max(id), 0) FROM incidents)")

    uptime_columns = ["cluster", "ended_at", "started_at", "impact", "is_own_fault", "is_planned", "mark"]
    for name, columns, condition in (
        ("ix_outages_unlinked", ["id"], "linked_revision != revision"),
        ("ix_outages_marked", ["cluster", "ended_at"], "marked_at IS NOT NULL"),
        ("ix_outages_disruptions", uptime_columns, "impact IN ('data-lost', 'app-unavailable')"),
    ):
        op.create_index(name, "outages", columns, sqlite_where=sa.text(condition), postgresql_where=sa.text(condition))
