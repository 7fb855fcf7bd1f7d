"""A cause of slowness, in words for its reader, and what to check next."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from zkdash.common.sentences import Phrase, to_phrases
from zkdash.common.words import listed

ADVICE_BY_KIND = {
    "disk": "what else is writing to the dataLogDir disk",
    "stalls": "what else is writing to the dataLogDir disk, the volume's I/O limits, and the kernel log",
    "pauses": "the GC log, swapping, and host load",
    "cpu": "the container's CPU limit (nr_throttled in cpu.stat)",
    "network": "the network path between the two servers",
    "reads": "what the busiest client is doing, and who owns it",
    "writes": "what the busiest client is doing, and who owns it",
    "sessions": "which client is opening a new session for each request",
    "large-writes": "which client is writing this data, and whether it can write less or less often",
    "reconnects": (
        "the server logs for “Len error”, which names a client whose request exceeds -Djute.maxbuffer, "
        "then the client logs and the network"
    ),
    "replies": "which znodes are this large, and whether they can be read less often",
    "watches": "which clients are watching these znodes (the Clients page can count watches)",
    "throttling": "the request_throttle_max_requests setting and the busiest client",
}
"""What to check next, by the kind of cause."""
SINGLE_CLIENT_KINDS = frozenset({"reads", "writes", "replies", "throttling"})
"""The causes behind which there may be a single client that sends the most requests."""
DISK_KINDS = frozenset({"disk", "stalls"})
MAX_NAMED_ZNODES = 3

CLIENT_SLOT = "{client}"
PATH_SLOT = "{below}"
"""The places in a cause's text that are filled in for each reader, who may not see clients or paths."""
DEFAULT_PATH_PHRASE = " under {path}"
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
    wait_ms: float = field(default=0.0, kw_only=True)
    """How long clients were measured to wait for it; 0 if they weren't."""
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
                client = f"{client} (owner of {listed(self.client_ephemerals, MAX_NAMED_ZNODES)})"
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
