"""Several replicas of zkdash on one PostgreSQL database.

Each replica watches all clusters and serves pages. The one that holds a lease in the database is *active*: it also
records events and sends alerts. The others are on *standby*. With SQLite, there is only one replica, which is active.

`service.py` holds the lease. With each heartbeat, it updates the list of replicas (`peers.py`), which tells who should
be active (`succession.py`), what other zones see (`zones.py`) and what time it is (`event_clock.py`).
"""
