"""Add whether an outage was a loss of quorum. Earlier outages don't claim it."""

import sqlalchemy as sa
from alembic import op

revision = "0024"
down_revision = "0023"


def upgrade() -> None:
    op.add_column("outages", sa.Column("has_lost_quorum", sa.Boolean(), nullable=False, server_default=sa.false()))
