"""Alembic migrations, and the function that runs them. Each version has its own file; its code never changes after a
release. A new database gets the tables of `schema.py`, without migrations.

This package is only imported when there is a migration to run.
"""

from __future__ import annotations

from pathlib import Path

from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.script import ScriptDirectory
from sqlalchemy.engine import Connection

from zkdash.common import StartError

FOLDER = Path(__file__).parent


def upgrade(connection: Connection, where: str) -> None:
    """Run all missing migrations. Raises StartError if a newer version wrote the store, and the driver's errors."""
    config = Config()
    config.set_main_option("script_location", str(FOLDER).replace("%", "%%"))
    config.attributes["connection"] = connection

    stored_revisions = MigrationContext.configure(connection).get_current_heads()
    known_revisions = {script.revision for script in ScriptDirectory.from_config(config).walk_revisions()}
    newer_revisions = sorted(set(stored_revisions) - known_revisions)
    if newer_revisions:
        raise StartError(
            f"{where} was written by a newer zkdash "
            f"(its tables are at {newer_revisions[0]}, this one knows {max(known_revisions)}); "
            "start that version, or set [store] url to another store"
        )

    command.upgrade(config, "head")
