"""Index the changes to and from the role of a leader, so that finding elections skips servers that flap."""

import sqlalchemy as sa
from alembic import op

revision = "0044"
down_revision = "0043"


def upgrade() -> None:
    where = sa.text("now IN ('leader', 'standalone') OR was IN ('leader', 'standalone')")
    op.create_index(
        "ix_server_changes_roles", "server_changes", ["cluster", "at"], sqlite_where=where, postgresql_where=where
    )
