"""Store in old rows what had to be derived whenever they were read."""

import re

import sqlalchemy as sa
from alembic import op

revision = "0040"
down_revision = "0039"

_ONGOING_OUTAGE = re.compile(r": (lost|suspended) since \d\d:\d\d UTC, \w+ \d+$")
_OLD_ADVICE = ". If it's a chat or pager that doesn't show the test's text, use its own format"
_NEW_ADVICE = ". Nothing in your chat or pager? Check its URL format"


def upgrade() -> None:
    _mark_titles_of_ongoing_outages()
    _store_findings_of_losses()
    _replace_deleted_events()
    _remove_epochs_of_keeper()
    _reword_advice("deliveries", "last_error")
    _reword_advice("attempts", "error")


def _mark_titles_of_ongoing_outages() -> None:
    """Up to 1.1, only the words of a link's title said that it changes when the outage ends."""
    connection = op.get_bind()
    links = connection.execute(sa.text("SELECT id, title FROM shares WHERE title_follows_outage IS NULL")).all()
    update = sa.text("UPDATE shares SET title_follows_outage = :follows WHERE id = :id")
    for link in links:
        connection.execute(update, {"id": link.id, "follows": _ONGOING_OUTAGE.search(link.title) is not None})


def _store_findings_of_losses() -> None:
    """Up to 1.1, only the sentences had them."""
    op.execute("""
        UPDATE losses SET finding = CASE
            WHEN sentence LIKE '%froze or was cut off%' THEN 'frozen client'
            WHEN sentence LIKE '%ended without closing it%' THEN 'ended client'
            WHEN evidence LIKE '%"It was the leader, %' THEN 'paused leader'
            ELSE ''
        END
        WHERE finding IS NULL
    """)


def _replace_deleted_events() -> None:
    """Up to 1.2, the event of a true condition could be deleted. Its incident needs one."""
    op.execute("""
        UPDATE conditions SET event_id = COALESCE(
            (SELECT min(id) FROM events WHERE events.cluster = conditions.cluster), event_id
        )
        WHERE present AND NOT EXISTS (SELECT 1 FROM events WHERE events.id = conditions.event_id)
    """)


def _remove_epochs_of_keeper() -> None:
    """Up to 1.7, the upper half of its zxid was stored as an epoch. Only ZooKeeper's versions begin with 3."""
    op.execute("""
        UPDATE server_changes SET epoch = NULL WHERE epoch IS NOT NULL AND version <> '' AND version NOT LIKE '3.%'
    """)


def _reword_advice(table_name: str, column_name: str) -> None:
    """Up to 1.7, it had other words. Pages recognise an advice by them."""
    column = sa.column(column_name, sa.Text)
    reworded = sa.func.replace(column, _OLD_ADVICE, _NEW_ADVICE)
    op.execute(sa.table(table_name, column).update().where(column.contains(_OLD_ADVICE)).values({column: reworded}))
