"""Add planned maintenance, what operators have said about an outage, and the evidence that dates and names one."""

import sqlalchemy as sa
from alembic import op

revision = "0028"
down_revision = "0027"


def upgrade() -> None:
    op.add_column("silences", sa.Column("is_maintenance", sa.Boolean(), nullable=False, server_default=sa.false()))
    op.add_column("silences", sa.Column("public_message", sa.Text(), nullable=False, server_default=""))

    for name in ("is_planned", "is_continuation", "is_continued"):
        op.add_column("outages", sa.Column(name, sa.Boolean(), nullable=False, server_default=sa.false()))
    for name in ("name", "mark", "mark_reason", "marked_by"):
        op.add_column("outages", sa.Column(name, sa.Text(), nullable=False, server_default=""))
    op.add_column("outages", sa.Column("marked_at", sa.BigInteger()))

    op.add_column("server_changes", sa.Column("since", sa.BigInteger()))
    op.add_column("server_changes", sa.Column("quorum", sa.Text(), nullable=False, server_default=""))
    op.add_column("server_changes", sa.Column("kept_serving", sa.Boolean(), nullable=False, server_default=sa.false()))

    columns = ["cluster", "ended_at", "started_at", "impact", "is_own_fault"]
    op.drop_index(f"ix_outages_{'_'.join(columns)}", "outages")
    op.create_index("ix_outages_uptime", "outages", [*columns, "is_planned", "mark"])
