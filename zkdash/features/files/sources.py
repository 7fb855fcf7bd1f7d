"""The configured folders as people may open them: with the cluster whose path, credentials and grants apply."""

from __future__ import annotations

import base64
import hashlib
from dataclasses import dataclass

from zkdash.common.moments import MomentKey, MomentName
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.config.folders import FolderConfig
from zkdash.features.files.acls import AclCheck


@dataclass(frozen=True, slots=True)
class Source:
    """A section [files:NAME]. `cluster` is None if it names no cluster, or one that isn't watched."""

    config: FolderConfig
    cluster: ClusterConfig | None

    @property
    def name(self) -> str:
        return self.config.name

    @property
    def cluster_name(self) -> str:
        """The name to which grants are applied. Empty if only administrators see the files."""
        if self.config.is_from_command_line:
            return self.name
        return self.cluster.name if self.cluster else ""

    @property
    def root(self) -> str:
        """The znode that pages show as "/". The paths in grants are relative to it."""
        return self.cluster.path if self.cluster else "/"

    @property
    def name_for_permissions(self) -> str:
        """The name of any moment in the files, because all of them have the same permissions."""
        return self.format_moment_name(key=0)

    def format_moment_name(self, key: MomentKey) -> str:
        return str(MomentName(cluster=self.cluster_name, folder=self.name, key=key))

    def to_acl_check(self) -> AclCheck:
        """Return the check of ACLs for the identities that zkdash has in the cluster."""
        identities = {("world", "anyone")}
        if self.cluster is not None:
            for scheme, credential in self.cluster.auth:
                identities.add((scheme, _to_digest_id(credential)))
            if self.cluster.sasl and self.cluster.sasl.username:
                identities.add(("sasl", self.cluster.sasl.username))
        return AclCheck(frozenset(identities), ignores_acls=self.config.ignores_acls)


def list_sources(config: Config) -> list[Source]:
    clusters = {name: cluster for cluster in config.clusters for name in (cluster.name, *cluster.former_names)}
    return [Source(folder, clusters.get(folder.cluster)) for folder in config.folders]


def find_source(config: Config, name: str) -> Source | None:
    return next((source for source in list_sources(config) if source.name == name), None)


def _to_digest_id(credential: str) -> str:
    """Convert "user:password" to the id that ZooKeeper's scheme digest stores in ACLs."""
    user = credential.partition(":")[0]
    digest = hashlib.sha1(credential.encode(), usedforsecurity=False).digest()
    return f"{user}:{base64.b64encode(digest).decode()}"
