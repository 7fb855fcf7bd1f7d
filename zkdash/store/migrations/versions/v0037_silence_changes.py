"""Store when a silence was last edited or extended."""

import sqlalchemy as sa
from alembic import op

revision = "0037"
down_revision = "0036"


def upgrade() -> None:
    op.add_column("silences", sa.Column("changed_at", sa.BigInteger()))
