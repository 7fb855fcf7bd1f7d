"""A renamed cluster keeps everything: its rows get the new name, so nothing else has to know the former one.

`service.py` decides when. `live.py` moves what alerts need in one transaction, before the next event is written.
`past.py` moves the rest in small steps, while the outage recorder waits. `names.py` finds the renames that the
configuration doesn't state, and `versions.py` logs how each cluster was configured.
"""
