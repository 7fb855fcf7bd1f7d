"""Add columns for facts that were only part of sentences."""

import sqlalchemy as sa
from alembic import op

revision = "0020"
down_revision = "0019"


def upgrade() -> None:
    op.add_column("events", sa.Column("diagnosis", sa.Text()))
    op.add_column("losses", sa.Column("finding", sa.Text()))
    op.add_column("shares", sa.Column("title_follows_outage", sa.Boolean()))
