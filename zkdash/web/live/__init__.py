"""Live pages over websockets: GET /live?page=URL.

A page makes itself live: after a change, zkdash runs its handler again, and sends the elements that differ to everybody
who has it open (see core/elements.py). Viewers with the same permissions share one rendering.

    endpoint.py     the handler of /live
    service.py      which pages are open, and when each is rendered
    pages.py        one open page: its elements, and how old they are
    queue.py        whose turn it is to be rendered
    broadcaster.py  who gets which messages and heartbeats
    viewers.py      websockets and their frames
    sessions.py     closes the websockets of people who have signed out

docs/contributing/live-pages.md describes the messages, and static/js/lib/feed.js receives them.
"""
