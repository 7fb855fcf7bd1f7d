"""Index the changes of a leader's role and of silent servers, so that finding them skips servers that flap."""

import sqlalchemy as sa
from alembic import op

revision = "0044"
down_revision = "0043"


def upgrade() -> None:
    for name, condition in (
        ("ix_server_changes_roles", "now IN ('leader', 'standalone') OR was IN ('leader', 'standalone')"),
        ("ix_server_changes_silences", "now = 'silent'"),
    ):
        where = sa.text(condition)
        op.create_index(name, "server_changes", ["cluster", "at"], sqlite_where=where, postgresql_where=where)
