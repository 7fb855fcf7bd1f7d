"""Let team views be edited and taken over."""

import sqlalchemy as sa
from alembic import op

revision = "0033"
down_revision = "0032"


def upgrade() -> None:
    op.add_column("shares", sa.Column("contact", sa.Text(), nullable=False, server_default=""))
    op.add_column("shares", sa.Column("owner_grants", sa.Text()))
    op.add_column("shares", sa.Column("limits", sa.Text(), nullable=False, server_default="[]"))
