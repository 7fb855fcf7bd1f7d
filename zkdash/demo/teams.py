"""The two teams that share the ensemble of Orders prod. Each has a team view and a receiver."""

from typing import NamedTuple


class Team(NamedTuple):
    name: str
    title: str
    clusters: tuple[str, ...]
    paths: tuple[str, ...]

    def to_section(self, hook_url: str) -> str:
        """Return its receiver's section of the configuration file."""
        return (
            f"[alert:{self.name}]\ntype = webhook\nurl = {hook_url}/{self.name}\nsecret = the demo's own\n"
            f"clusters = {', '.join(self.clusters)}\npaths = {', '.join(self.paths)}\n"
        )


TEAMS = (
    Team(
        "shop-team",
        "Shop team",
        clusters=("orders", "payments", "inventory", "shipping"),
        paths=("/apps/shop", "/asab", "/locks", "/services", "/state"),
    ),
    Team(
        "kafka-team",
        "Kafka team",
        clusters=("orders",),
        paths=("/admin", "/brokers", "/config", "/controller", "/kafka-acl", "/kafka-acl-extended", "/migration"),
    ),
)
