"""A renamed cluster keeps everything: its rows get the new name, so nothing else has to know the former one.

Before a different cluster takes a removed one's name, the old rows get a retired name in the same way. The new cluster
isn't watched until then, so the rows of the two never mix.

`service.py` decides when, `registry.py` knows who has had which name, and `advisor.py` says what admins should know.
`renamer.py` carries a rename out: `live.py` moves what alerts need in one transaction, before the next event is
written, and `past.py` moves the rest in small steps.
"""
