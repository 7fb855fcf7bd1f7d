"""The rules that zkdash is known to break, each with a seed that shows it.

`make simulate` only counts these findings. test_known_faults.py fails once a seed no longer has its fault: then delete
the line, and every story is held to that rule.
"""

SEED_BY_KNOWN_FAULT = {
    "list-and-month-differ": 2005,
    "maintenance-rewritten": 2005,
    "outage-misdated": 2005,
    "overrun-unmentioned": 2039,
    "past-alerts-lost": 2064,
    "records-overlap": 2034,
    "servers-blamed": 2039,
}
