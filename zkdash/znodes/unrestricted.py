"""The permissions with which zkdash reads for itself. Pages and the API can't import this module."""


class EveryZnode:
    """Permission to see every znode, with its secrets masked."""

    def sees_clients(self) -> bool:
        return True

    def sees(self, path: str) -> bool:
        return True

    passes = whole = sees

    def hides_a_child(self, path: str) -> bool:
        return False

    unmasks = could_unmask = hides_a_child


EVERYTHING = EveryZnode()
