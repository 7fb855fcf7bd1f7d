"""Read ZooKeeper's own files: whether a server starts from them, and the tree at any moment in them.

`folders.py` finds a server's files. `snapshots.py` and `logs.py` read them, `tree.py` applies transactions to a
snapshot, and `archive.py` decides which moments are known. `loading.py` finds what a server would load, exact or not.

On top of that, `startup.py` and `check.py` predict what one server does with its files. `histories.py`,
`candidates.py` and `plan.py` compare several servers, `steps.py` says what to do, and `report.py` words it all.
`writer.py` and `subtree.py` write what restores a moment.

All of this blocks, and runs in a process with the limits of `limits.py`. Nothing changes the files that it reads.
"""
