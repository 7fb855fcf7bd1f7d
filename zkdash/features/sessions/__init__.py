"""Explain why clients lost their sessions.

`tracker.py` gathers what transactions and servers' answers tell about each session, `facts.py` adds what the servers
did meanwhile, and `verdict.py` decides from that why sessions were lost. `coverage.py` knows whether zkdash can see
them at all; if not, `counter.py` may still know how many expire. `revision.py` decides which stored loss a later
verdict replaces.

`service.py` keeps a `TrackedEnsemble` for each ensemble. `poller.py` fills it by asking the servers, `loss_log.py`
stores and announces its verdicts, and `client_counts.py` sums it up for the rules.
"""
