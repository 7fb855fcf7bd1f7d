"""The permissions with which zkdash reads for itself. Pages and the API can't import this module."""


class EveryZnode:
    """Permission to see every znode, with its secrets masked."""

    def sees_clients(self) -> bool:
        return True

    def sees(self, path: str) -> bool:
        return True

    def sees_name(self, path: str) -> bool:
        return True

    def sees_whole(self, path: str) -> bool:
        return True

    def hides_a_child(self, path: str) -> bool:
        return False

    def find_granted_paths(self) -> set[str]:
        return {"/"}

    def find_denied_paths(self) -> set[str]:
        return set()

    def unmasks(self, path: str) -> bool:
        return False

    def could_unmask(self, path: str) -> bool:
        return False


EVERYTHING = EveryZnode()
