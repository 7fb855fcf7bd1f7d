"""Add team views and previews to share links, and mark the links that may show more than those of earlier versions."""

import sqlalchemy as sa
from alembic import op

revision = "0022"
down_revision = "0021"


def upgrade() -> None:
    op.add_column("shares", sa.Column("team_scope", sa.Text()))
    op.add_column("shares", sa.Column("is_preview", sa.Boolean(), nullable=False, server_default=sa.false()))
    op.add_column("shares", sa.Column("edition", sa.Integer(), nullable=False, server_default="1"))
