"""Add whom a note was written for and who changed it, and what makes the ids in feeds unique."""

import uuid

import sqlalchemy as sa
from alembic import op

revision = "0025"
down_revision = "0024"


def upgrade() -> None:
    op.add_column("public_notes", sa.Column("destination", sa.Text(), nullable=False, server_default=""))
    for table in ("public_notes", "outage_notes"):
        op.add_column(table, sa.Column("author_access", sa.Text(), nullable=False, server_default=""))
        op.add_column(table, sa.Column("changed_at", sa.BigInteger()))
        op.add_column(table, sa.Column("changed_by", sa.Text(), nullable=False, server_default=""))

    op.create_table(
        "feed_identity",
        sa.Column("namespace", sa.Text(), nullable=False),
        sa.Column("last_legacy_event_id", sa.BigInteger()),
    )
    insert = sa.text("INSERT INTO feed_identity SELECT :namespace, COALESCE(MAX(id), 0) FROM events")
    op.execute(insert.bindparams(namespace=str(uuid.uuid4())))
