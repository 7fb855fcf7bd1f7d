"""Read an ensemble's list of members, which its leader may serve out of date.

A server copies the members of its zoo.cfg into /zookeeper/config when it begins to follow (Learner.syncWithLeader). One
that leads straight after its start serves the list of its last snapshot instead, for as long as it leads.
"""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING

from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.members import CONFIG_PATH, read_dynamic_config

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

RETRY_DELAY_S = 60.0
"""How long to wait before asking a follower again that couldn't be read."""


class MemberList:
    """Reads /zookeeper/config. It keeps a follower's response, because asking one costs two transactions."""

    def __init__(self) -> None:
        self._leader_list: bytes | None = None
        self._follower_list: bytes | None = None
        self._ask_again_at = -math.inf

    async def read(self, cluster: ClusterContainer, follower: Address | None) -> bytes | None:
        """Return the list, or None if it can't be read. Pass a `follower` if zkdash's session is on the leader."""
        own_list = await read_dynamic_config(cluster)
        if not own_list or follower is None:
            return own_list

        if own_list != self._leader_list:
            self._leader_list = own_list
            self._follower_list = None
            self.note_server_change()
        if time.monotonic() >= self._ask_again_at:
            self._ask_again_at = math.inf
            if follower_list := await cluster.read_at(follower, CONFIG_PATH):
                self._follower_list = follower_list
            else:
                self._ask_again_at = time.monotonic() + RETRY_DELAY_S
        return self._follower_list or own_list

    def note_server_change(self) -> None:
        """Ask a follower again, because a server may have restarted with another zoo.cfg."""
        self._ask_again_at = -math.inf
