"""Note that `zkdash setup` has turned on sign-in."""

import sqlalchemy as sa
from alembic import op

revision = "0039"
down_revision = "0038"


def upgrade() -> None:
    op.create_table("sign_in_setup", sa.Column("new_link_owner", sa.Text(), nullable=False))
