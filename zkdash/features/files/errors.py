"""What can go wrong with a server's files. The messages are for people, and names in them are escaped."""

from __future__ import annotations


class FileError(Exception):
    """zkdash can't do what was asked with these files."""


class NoFiles(FileError):
    """A directory has no snapshots or logs, like that of a server that was emptied."""


class DamagedFile(FileError):
    """A file isn't what ZooKeeper writes, so a server can't read it either."""


class MomentNotKnown(FileError):
    """The files don't say exactly what the tree was at a moment."""
