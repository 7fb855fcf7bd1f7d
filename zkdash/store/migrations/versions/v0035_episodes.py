"""Store the level that a route knows of an alert, and what it remembers of each cause."""

import sqlalchemy as sa
from alembic import op

revision = "0035"
down_revision = "0034"


def upgrade() -> None:
    op.add_column("notifications", sa.Column("level", sa.Integer()))
    op.create_table(
        "episodes",
        sa.Column("id", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), primary_key=True),
        *(sa.Column(name, sa.Text(), nullable=False) for name in ("route", "cluster", "cause")),
        sa.Column("level", sa.Integer(), nullable=False),
        *(sa.Column(name, sa.Text(), nullable=False) for name in ("state", "thread", "former_thread", "page_times")),
        *(sa.Column(name, sa.BigInteger(), nullable=False) for name in ("began_at", "ended_at")),
        sqlite_autoincrement=True,
    )
    op.create_index("ix_episodes_route", "episodes", ["route"])
