"""Add the indexes with which pages and alerts read only what they need. No row changes."""

import sqlalchemy as sa
from alembic import op

revision = "0023"
down_revision = "0022"

_ADDED = (
    ("deliveries", ["number", "route", "state", "tries"]),
    ("deliveries", ["state", "route", "number"]),
    ("incidents", ["cluster", "resolved_at"]),
    ("losses", ["cluster", "id"]),
    ("losses", ["cluster", "kind", "id"]),
    ("outages", ["cluster", "ended_at", "started_at", "impact", "is_own_fault"]),
    ("outages", ["cluster", "id"]),
    ("server_changes", ["cluster", "at"]),
    ("silences", ["ended_at", "ends_at"]),
    ("silences", ["source", "ended_at"]),
)


def upgrade() -> None:
    op.drop_index("ix_outages_cluster_ended_at", "outages")
    op.drop_index("ix_silences_ended_at", "silences")
    for table, columns in _ADDED:
        op.create_index(f"ix_{table}_{'_'.join(columns)}", table, columns)

    is_transition = sa.text("kind = 'state'")
    op.create_index(
        "ix_events_transitions",
        "events",
        ["cluster", "at", "id", "run_id", "cause", "from_state", "to_state", "lasted_ms"],
        sqlite_where=is_transition,
        postgresql_where=is_transition,
    )
