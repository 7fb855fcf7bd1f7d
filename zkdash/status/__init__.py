"""The one place that decides how a cluster is, and which outages it has had. Everything else only shows that.

`assess.py` turns a cluster's session, probes, alerts and applications into its status. A rule takes part by declaring
its `impact`. Pages, messages, the API and the metrics may differ only as `audiences.py` says, and
tests/status/test_places_agree.py checks that they agree.

`recorder.py` follows the event log, and `tracker.py` turns its events into outages, which it splits at planned
maintenance. As evidence arrives, `review.py` corrects their causes (`story.py`) and times (`dating.py`).
`alert_links.py` decides which alerts belong to them. Pages and the API read the records through `outage_log.py`.
Messages never wait for a record.
"""
