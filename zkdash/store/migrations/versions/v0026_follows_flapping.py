"""Add whether an incident has replaced a flapping one."""

import sqlalchemy as sa
from alembic import op

revision = "0026"
down_revision = "0025"


def upgrade() -> None:
    op.add_column("incidents", sa.Column("follows_flapping", sa.Boolean(), nullable=False, server_default=sa.false()))
