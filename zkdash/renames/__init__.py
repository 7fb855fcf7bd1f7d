"""A renamed cluster keeps everything: its rows get the new name, so nothing else has to know the former one.

`service.py` decides when. `live.py` moves what alerts need in one transaction, and `past.py` the rest in the
background. `names.py` finds the renames that the configuration doesn't state.
"""
