"""The features. Each is a package with everything that belongs to it, and joins through `setup(app)` in its wiring.py.

    wiring.py    adds its services, rules, pages, sections and API
    service.py   what runs in the background
    rules.py     its RULES; every command imports this, so it imports nothing slow
    queries.py   its SQL
    pages.py     its handlers
    api.py       its operations of the JSON API

A feature has these files as far as it needs them, and further ones that are named after their subject.
"""

FEATURES = (
    "health",
    "api_docs",
    "overview",
    "clusters",
    "versions",
    "data_loss",
    "sessions",
    "slowness",
    "charts",
    "forecast",
    "checks",
    "restart",
    "apps",
    "recorder",
    "znodes",
    "files",
    "notes",
    "timeline",
    "alerts",
    "sharing",
    "account",
    "help",
    "metrics",
)
"""They're set up in this order, which is also that of their sections and menu items."""
