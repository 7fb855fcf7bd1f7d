"""Store how each cluster was configured at each time, and more of what is known about an outage."""

import sqlalchemy as sa
from alembic import op

revision = "0036"
down_revision = "0035"


def upgrade() -> None:
    op.add_column("outages", sa.Column("unmonitored_ms", sa.BigInteger(), nullable=False, server_default="0"))
    op.add_column("server_changes", sa.Column("kept_running", sa.Boolean(), nullable=False, server_default=sa.false()))
    op.create_table(
        "cluster_versions",
        sa.Column("name", sa.Text(), primary_key=True),
        sa.Column("since", sa.BigInteger(), primary_key=True, autoincrement=False),
        sa.Column("until", sa.BigInteger()),
        *(sa.Column(name, sa.Text(), nullable=False) for name in ("cluster", "label", "ensemble")),
        *(sa.Column(name, sa.Text(), nullable=False) for name in ("tags", "former_names")),
    )
