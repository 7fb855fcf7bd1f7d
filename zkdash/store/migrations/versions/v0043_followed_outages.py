"""Store which outage of ZooKeeper an application's problem follows. Earlier problems follow none."""

import sqlalchemy as sa
from alembic import op

revision = "0043"
down_revision = "0042"


def upgrade() -> None:
    for name in ("follows_id", "follows_started_at", "first_expired_at"):
        op.add_column("outages", sa.Column(name, sa.BigInteger()))
    op.add_column("outages", sa.Column("expired_sessions", sa.BigInteger(), nullable=False, server_default="0"))
    op.add_column("outages", sa.Column("follows_election", sa.Boolean(), nullable=False, server_default=sa.false()))

    where = sa.text("follows_id IS NOT NULL")
    op.create_index("ix_outages_followers", "outages", ["follows_id"], sqlite_where=where, postgresql_where=where)
