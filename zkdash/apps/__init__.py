"""Applications that store data in ZooKeeper, such as Kafka, shown in their own terms.

Each module in `systems/` describes one application: the znode names that identify it, the znodes to read,
and a pure function that turns them into a typed model with its problems. Its template is `templates/apps/NAME.html`.
To add an application, add these two files; nothing else needs to change.

`search.py` finds applications by znode names alone. `reading.py` reads the znodes that they need, and later only those
that have changed. `parsing.py` builds their status. `service.py` keeps the latest data of each cluster and refreshes
it: immediately while somebody is viewing it, otherwise every minute. `lifecycle.py` decides which problems count,
from the history that `memory.py` stores. `rules.py` turns them into incidents, and `changes.py` describes for the
timeline what has changed.

Data from applications is never trusted. Unexpected data is noted with a reason, which the pages show.
"""
