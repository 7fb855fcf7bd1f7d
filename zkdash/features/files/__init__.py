"""Read ZooKeeper's own files: whether a server starts from them, and the tree at any moment in them.

`folders.py` finds a server's files. `snapshots.py` and `logs.py` read them, `tree.py` applies transactions to a
snapshot, and `archive.py` decides which moments are known. On top of that, `startup.py` predicts what a server does
with the files, `check.py` and `report.py` say so, and `writer.py` and `subtree.py` write what restores a moment.

All of this blocks, and runs in a process with the limits of `limits.py`. Nothing changes the files that it reads.
"""
