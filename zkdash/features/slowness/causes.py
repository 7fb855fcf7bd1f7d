"""A cause of slowness, in words for its reader, and what to check next."""

from __future__ import annotations

import re
from dataclasses import dataclass

from zkdash.common.sentences import Phrase, to_phrases
from zkdash.common.words import listed

ADVICE_BY_KIND = {
    "disk": "what else writes to the disk of dataLogDir",
    "stalls": "what else writes to the disk of dataLogDir, the limits of its volume, and the kernel's log",
    "pauses": "the log of the garbage collector, swapping, and the load of the machine that it runs on",
    "cpu": "the CPU limit of its container (nr_throttled in cpu.stat)",
    "network": "the route between the two servers",
    "reads": "what its busiest client does, and who owns it",
    "writes": "what its busiest client does, and who owns it",
    "sessions": "which client opens a new session for each request",
    "large-writes": "which client writes so much data, and whether it can write less, or less often",
    "reconnects": (
        "the servers' logs for “Len error”, which names a client whose request is larger than their -Djute.maxbuffer, "
        "then the clients' logs and the network"
    ),
    "replies": "which znodes are so large, or read less often",
    "watches": "which clients watch these znodes: Clients can count the watches",
    "throttling": "the setting request_throttle_max_requests, and the client that sends the most",
}
"""What to check next, by the kind of cause."""
SINGLE_CLIENT_KINDS = frozenset({"reads", "writes", "replies", "throttling"})
"""The causes behind which there may be a single client that sends the most requests."""
DISK_KINDS = frozenset({"disk", "stalls"})
MAX_NAMED_ZNODES = 3

CLIENT_SLOT = "{client}"
PATH_SLOT = "{below}"
"""The places in a cause's text that are filled in for each reader, who may not see clients or paths."""
DEFAULT_PATH_PHRASE = " below {path}"
"""What usually fills PATH_SLOT."""
_SLOT_PATTERN = re.compile(r"(\{client\}|\{below\})")


@dataclass(frozen=True, slots=True)
class Slowness:
    """A cause of slowness."""

    kind: str
    """A key of ADVICE_BY_KIND."""
    servers: tuple[str, ...]
    text: str
    """A sentence in which CLIENT_SLOT stands for the `client`, and PATH_SLOT for the `path_phrase`."""
    ratio_to_limit: float
    """How strong the evidence is: the measured value divided by its limit."""
    makes_clients_wait: bool = True
    client: str = ""
    path: str = ""
    path_phrase: str = ""
    """The words around the `path`, such as DEFAULT_PATH_PHRASE."""
    affects_all_servers: bool = False
    """Whether clients wait on any server."""
    client_ephemerals: tuple[str, ...] = ()
    """People recognise the client by these znodes."""

    def to_phrases(self, *, with_path: bool = True) -> tuple[Phrase, ...]:
        """Return the cause in words. Paths are those of the servers, and mean nothing to a cluster with a chroot."""
        # The text has slots for the client and the path, because not every reader may see them.
        replacement_by_slot: dict[str, str | Phrase] = {CLIENT_SLOT: "a client", PATH_SLOT: ""}
        if self.client:
            client = self.client
            if self.client_ephemerals and with_path:
                client = f"{client} (the owner of {listed(self.client_ephemerals, MAX_NAMED_ZNODES)})"
            replacement_by_slot[CLIENT_SLOT] = Phrase.about_clients(client, instead="a client")
        if self.path and with_path:
            replacement_by_slot[PATH_SLOT] = Phrase(
                self.path_phrase.replace("{path}", self.path), path=self.path, is_shared=True
            )

        words_and_slots = _SLOT_PATTERN.split(self.text)
        return to_phrases(*(replacement_by_slot.get(part, part) for part in words_and_slots))

    @property
    def reaches_limit(self) -> bool:
        """Whether the evidence is enough to report it."""
        return self.ratio_to_limit >= 1

    @property
    def advice(self) -> str:
        return ADVICE_BY_KIND[self.kind]
