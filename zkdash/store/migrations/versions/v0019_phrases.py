"""Add the phrases of reasons, from which they are worded for each reader."""

import sqlalchemy as sa
from alembic import op

revision = "0019"
down_revision = "0018"


def upgrade() -> None:
    for table in ("events", "conditions", "incidents"):
        op.add_column(table, sa.Column("reason_phrases", sa.Text(), nullable=False, server_default=""))
    op.add_column("incidents", sa.Column("resolved_why_phrases", sa.Text(), nullable=False, server_default=""))
