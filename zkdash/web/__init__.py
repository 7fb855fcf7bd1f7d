"""The framework of the website, on which features build their pages and their API.

    site.py       what a feature adds its URLs to, each with the role that `core/permissions.py` checks
    api/          how operations of the JSON API are declared
    components/   parts of pages that several features show, and slots for sections
    live/         updates of open pages
    core/         requests, permissions and templates

Handlers access clusters, events and alerts only through `core/visibility.py`, which removes what the user has no
permission to see. A page, its refresh and its live updates use the same templates.
"""
