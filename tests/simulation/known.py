"""The rules that zkdash is known to break, each with a story that shows it.

`make simulate` only counts these findings. test_known_faults.py fails once a story no longer has its fault: then delete
the line, and every story is held to that rule.
"""

from tests.simulation.stories import invent, write

STORY_BY_KNOWN_FAULT = {
    "list-and-month-differ": invent(2005),
    "maintenance-rewritten": invent(2005),
    "outage-misdated": invent(2005),
    "overrun-unmentioned": invent(2039),
    "past-alerts-lost": invent(2064),
    "records-overlap": invent(2034),
    "servers-blamed": invent(2039),
    # Random stories rarely have these.
    "outage-called-election": write("restart 40", 5, "kill 1 2 3", 60, "start 1 2 3", 70),
    "outage-denied": write("cut refuse", 45, "freeze 1", 22, "start 1", "mend", 70, voters=1),
}
