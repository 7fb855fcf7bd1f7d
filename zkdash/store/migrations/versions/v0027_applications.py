"""Add the histories of applications, and what operators have retired or forgotten."""

import sqlalchemy as sa
from alembic import op

revision = "0027"
down_revision = "0026"

KEY = ("cluster", "type", "root")


def upgrade() -> None:
    op.create_table(
        "application_histories",
        *(sa.Column(name, sa.Text(), nullable=False) for name in (*KEY, "history")),
        sa.Column("saved_at", sa.BigInteger(), nullable=False),
        sa.PrimaryKeyConstraint(*KEY, name="pk_application_histories"),
    )
    op.create_table(
        "application_dismissals",
        *(sa.Column(name, sa.Text(), nullable=False) for name in (*KEY, "problem", "rule", "severity", "by", "parts")),
        *(sa.Column(name, sa.BigInteger(), nullable=False) for name in ("count", "at")),
        sa.PrimaryKeyConstraint(*KEY, "problem", name="pk_application_dismissals"),
    )
