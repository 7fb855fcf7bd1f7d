"""Identify people by issuer and subject, check their sessions with the provider, and let tokens be reassigned."""

import sqlalchemy as sa
from alembic import op

revision = "0032"
down_revision = "0031"


def upgrade() -> None:
    op.create_table(
        "people",
        sa.Column("issuer", sa.Text(), nullable=False),
        sa.Column("subject", sa.Text(), nullable=False),
        sa.Column("name", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("issuer", "subject", name="pk_people"),
    )
    op.add_column("sessions", sa.Column("provider_tokens", sa.Text(), nullable=False, server_default=""))
    op.add_column("sessions", sa.Column("checked_at", sa.BigInteger()))
    op.add_column("sessions", sa.Column("claimed_until", sa.BigInteger()))
    op.add_column("tokens", sa.Column("limits", sa.Text(), nullable=False, server_default=""))
