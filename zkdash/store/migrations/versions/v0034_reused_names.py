"""Let links and tokens remember removed clusters, and mark the renames that may have widened stored selectors."""

import time

import sqlalchemy as sa
from alembic import op

revision = "0034"
down_revision = "0033"


def upgrade() -> None:
    for table in ("shares", "tokens"):
        op.add_column(table, sa.Column("removed_clusters", sa.Text(), nullable=False, server_default="{}"))
    op.add_column("renames", sa.Column("upgraded_at", sa.BigInteger()))
    op.get_bind().execute(sa.text("UPDATE renames SET upgraded_at = :now"), {"now": round(time.time() * 1000)})
