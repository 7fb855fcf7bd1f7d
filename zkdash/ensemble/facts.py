"""What a server says about its configuration and its data, and where the servers of an ensemble differ. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, TypeGuard

from zkdash.common.spans import DAY_MS
from zkdash.zookeeper.admin import Command

COMPARED_SETTINGS = (
    "tick_time",
    "init_limit",
    "sync_limit",
    "max_client_cnxns",
    "min_session_timeout",
    "max_session_timeout",
    "client_port_listen_backlog",
)
"""The settings that are compared between servers. All are numbers, because other values may be sensitive."""
_SETTING_BY_CONF_KEY = {
    b"tickTime": "tick_time",
    b"initLimit": "init_limit",
    b"syncLimit": "sync_limit",
    b"maxClientCnxns": "max_client_cnxns",
    b"minSessionTimeout": "min_session_timeout",
    b"maxSessionTimeout": "max_session_timeout",
}
"""Settings in the answer to `conf`. AdminServer doesn't report the limits."""
_MAX_SETTING_DIGITS = 10
"""The settings are Java's ints."""
_MAX_PORT = 65_535
_ZXIDS_PER_EPOCH = 1 << 32
_MAX_SIZE_DIGITS = 18
VOTERS_SETTING = "voters"
MAX_DIGESTS = 64
MAX_VOTERS = 64
MAX_READING_SKEW_S = 10.0
"""Information that was read within this time is compared."""
_HOST_AND_PORT = re.compile(r"[A-Za-z0-9._:%\[\]-]{1,260}:[0-9]{1,5}", re.ASCII)


@dataclass(frozen=True, slots=True)
class ServerConfig:
    """A server's configuration, and other information that rarely changes. None and empty mean unknown.

    `number` is the server's own id. `settings` are those that should be equal on all servers. `digests` are digests of
    its data at some recent zxids. `voters` are the voting members that it knows, by id, as lines of /zookeeper/config.

    `conf_members` are the lines about members in its answer to `conf`, by id, without its own.

    `transactions_since_snapshot` is the minimum number of transactions since its last snapshot. `disk_bytes` is the
    size of its snapshots and transaction logs. `certificate_expiry` (UTC ms) is when its client port's TLS certificate
    expires. `election_port` is the port where the other servers vote with it. `read_at` (s, monotonic) is when
    AdminServer was asked. `refuses_conf` is whether its whitelist lacks that word.
    """

    number: int | None = None
    settings: Mapping[str, str] | None = None
    digests: Mapping[int, str] | None = None
    voters: Mapping[int, str] = field(default_factory=dict)
    transactions_since_snapshot: int | None = None
    disk_bytes: int | None = None
    certificate_expiry: int | None = None
    election_port: int | None = None
    read_at: float = field(default=0.0, compare=False)
    refuses_conf: bool = False
    conf_members: Mapping[int, str] = field(default_factory=dict)


def parse_server_config(answers: Mapping[Command, Mapping[str, Any]], zxid: int | None = None) -> ServerConfig:
    """Parse AdminServer's answers to these commands, each {} if missing. `zxid` is the server's last transaction."""
    configuration = answers.get(Command.CONF, {})
    server_id = configuration.get("server_id")
    settings = {
        name: str(configuration[name]) for name in COMPARED_SETTINGS if _is_64_bit_integer(configuration.get(name))
    }

    voting_view = answers.get(Command.VOTING_VIEW, {}).get("current_config")
    if not isinstance(voting_view, dict):
        voting_view = {}
    voter_lines = {}
    if _is_plausible_voting_view(voting_view):
        settings[VOTERS_SETTING] = ", ".join(str(voter_id) for voter_id in sorted(map(int, voting_view)))
        voter_lines = _to_dynamic_config_lines(voting_view)

    return ServerConfig(
        number=server_id if _is_64_bit_integer(server_id) else None,
        settings=settings,
        digests=_parse_digests(answers.get(Command.HASH, {}).get("digests")),
        voters=voter_lines,
        transactions_since_snapshot=_count_transactions_since_snapshot(
            answers.get(Command.LAST_SNAPSHOT, {}).get("zxid"), zxid
        ),
        disk_bytes=_sum_disk_bytes(answers.get(Command.DIRS, {}), configuration),
        election_port=_parse_election_port(voting_view.get(f"{server_id}")),
    )


def _is_plausible_voting_view(voting_view: Mapping[str, Any]) -> bool:
    if not 0 < len(voting_view) <= MAX_VOTERS:
        return False
    return all(re.fullmatch("[0-9]{1,9}", server_id) for server_id in voting_view)


def parse_conf_settings(answer: bytes) -> dict[str, str]:
    """Return the settings in an answer to the four-letter word `conf`, under AdminServer's names."""
    value_by_setting = {}
    for line in answer.splitlines():
        key, _, value = line.partition(b"=")
        is_number = value.isdigit() and len(value) <= _MAX_SETTING_DIGITS
        if key in _SETTING_BY_CONF_KEY and is_number:
            value_by_setting[_SETTING_BY_CONF_KEY[key]] = value.decode()
    return value_by_setting


def add_conf_answer(config: ServerConfig, answer: bytes) -> ServerConfig:
    """Add an answer to the four-letter word `conf`, which has the sizes and the election port without AdminServer."""
    value_by_key = {}
    for line in answer.splitlines():
        key, _, value = line.partition(b"=")
        value_by_key[key] = value

    return replace(
        config,
        settings={**(config.settings or {}), **parse_conf_settings(answer)},
        disk_bytes=_parse_conf_disk_bytes(value_by_key) or config.disk_bytes,
        election_port=_parse_conf_election_port(value_by_key) or config.election_port,
        refuses_conf=False,
        conf_members=_parse_conf_members(value_by_key),
    )


def _parse_conf_members(value_by_key: Mapping[bytes, bytes]) -> dict[int, str]:
    """Return the other members' lines without their election ports and types: "server.1=HOST:QUORUM_PORT"."""
    line_by_server_id: dict[int, str] = {}
    for key, value in value_by_key.items():
        id_match = re.fullmatch(rb"server\.([0-9]{1,9})", key)
        address_match = re.match(rb"(\[[0-9A-Za-z:.%]{1,60}\]|[A-Za-z0-9._-]{1,260}):[0-9]{1,5}", value)
        if id_match and address_match and id_match[1] != value_by_key.get(b"serverId"):
            line_by_server_id[int(id_match[1])] = f"{key.decode()}={address_match[0].decode()}"
    return line_by_server_id if len(line_by_server_id) <= MAX_VOTERS else {}


def _parse_conf_disk_bytes(value_by_key: Mapping[bytes, bytes]) -> int | None:
    data_size = value_by_key.get(b"dataDirSize", b"")
    log_size = value_by_key.get(b"dataLogSize", b"")
    if not all(size.isdigit() and len(size) <= _MAX_SIZE_DIGITS for size in (data_size, log_size)):
        return None
    if value_by_key.get(b"dataDir") == value_by_key.get(b"dataLogDir"):
        return int(data_size)  # both sizes are those of the same directory
    return int(data_size) + int(log_size)


def _parse_conf_election_port(value_by_key: Mapping[bytes, bytes]) -> int | None:
    # A server with several addresses lists its ports as 3888|3889. Take the first.
    port = value_by_key.get(b"electionPort", b"").partition(b"|")[0]
    is_valid = re.fullmatch(b"[0-9]{1,5}", port) and int(port) <= _MAX_PORT
    return int(port) if is_valid else None


def _count_transactions_since_snapshot(snapshot_zxid_hex: object, last_zxid: int | None) -> int | None:
    if last_zxid is None or not re.fullmatch("[0-9a-f]{1,16}", f"{snapshot_zxid_hex}"):
        return None

    snapshot_epoch, snapshot_counter = divmod(int(f"{snapshot_zxid_hex}", 16), _ZXIDS_PER_EPOCH)
    last_epoch, last_counter = divmod(last_zxid, _ZXIDS_PER_EPOCH)
    if snapshot_epoch != last_epoch:
        return last_counter  # each epoch counts from 0, so only this epoch's transactions are known
    return max(last_counter - snapshot_counter, 0)


def _sum_disk_bytes(sizes: Mapping[str, Any], configuration: Mapping[str, Any]) -> int | None:
    data_bytes = sizes.get("datadir_size")
    log_bytes = sizes.get("logdir_size")
    if not _is_64_bit_integer(data_bytes) or not _is_64_bit_integer(log_bytes):
        return None
    is_same_directory = configuration.get("data_dir") == configuration.get("data_log_dir")
    return data_bytes if is_same_directory else data_bytes + log_bytes


def to_config_metrics(config: ServerConfig, at: int) -> dict[str, float]:
    """Return the known facts about a server as metrics at a time (UTC ms)."""
    days_until_expiry = None if config.certificate_expiry is None else (config.certificate_expiry - at) / DAY_MS
    metrics = {
        "transactions_since_snapshot": config.transactions_since_snapshot,
        "disk_bytes": config.disk_bytes,
        "certificate_days": days_until_expiry,
    }
    return {name: value for name, value in metrics.items() if value is not None}


def _parse_election_port(voter: object) -> int | None:
    if not isinstance(voter, dict):
        return None
    address = _get_first_address(voter.get("election_addresses"))
    if not _HOST_AND_PORT.fullmatch(address):
        return None
    _host, _, port = address.rpartition(":")
    return int(port)


def _get_first_address(addresses: object) -> str:
    """Return the first entry of a list in AdminServer's JSON; "" if there is none."""
    return f"{addresses[0]}" if isinstance(addresses, list) and addresses else ""


def _to_dynamic_config_lines(voting_view: Mapping[str, Any]) -> dict[int, str]:
    line_by_server_id: dict[int, str] = {}
    for server_id, entry in voting_view.items():
        voter = entry if isinstance(entry, dict) else {}
        quorum_address = _get_first_address(voter.get("server_addresses"))
        client_address = voter.get("client_address")
        if _HOST_AND_PORT.fullmatch(quorum_address):
            client_suffix = f";{client_address}" if _HOST_AND_PORT.fullmatch(f"{client_address}") else ""
            line_by_server_id[int(server_id)] = f"server.{int(server_id)}={quorum_address}{client_suffix}"
    return line_by_server_id


def _parse_digests(entries: object) -> dict[int, str]:
    if not isinstance(entries, list):
        return {}

    digest_by_zxid: dict[int, str] = {}
    for entry in entries[-MAX_DIGESTS:]:
        if not isinstance(entry, dict):
            continue
        zxid = entry.get("zxid")
        digest = entry.get("digest")
        if digest == 0:
            continue  # zookeeper.digest.enabled is off
        version = entry.get("digest_version")
        if _is_64_bit_integer(zxid) and _is_64_bit_integer(digest) and _is_64_bit_integer(version):
            digest_by_zxid[zxid] = f"v{version}:{digest:x}"
    return digest_by_zxid


def _is_64_bit_integer(value: object) -> TypeGuard[int]:
    if not isinstance(value, int) or isinstance(value, bool):
        return False
    return -(1 << 63) <= value < (1 << 64)  # signed or unsigned


def find_outdated_voter_lists(configs: Mapping[str, ServerConfig]) -> set[str]:
    """Return the servers whose list of voters differs from the newest one, but was read long before it."""
    time_and_voters_by_server = {}
    for server, config in configs.items():
        if config.settings and config.settings.get(VOTERS_SETTING):
            time_and_voters_by_server[server] = (config.read_at, config.settings[VOTERS_SETTING])

    # A list that differs from a much newer one has probably been changed by `reconfig` since it was read.
    newest_read_at, newest_voters = max(time_and_voters_by_server.values(), default=(0.0, ""))
    return {
        server
        for server, (read_at, voters) in time_and_voters_by_server.items()
        if voters != newest_voters and newest_read_at - read_at > MAX_READING_SKEW_S
    }


def find_config_drift(configs: Mapping[str, ServerConfig]) -> dict[str, dict[str, tuple[str, ...]]]:
    """Return the settings that differ between servers: setting -> value -> servers.

    The voters can change while the servers run, so only lists that were read at the same time are compared.
    """
    outdated_servers = find_outdated_voter_lists(configs)
    values_by_setting: dict[str, dict[str, tuple[str, ...]]] = {}
    for server, config in configs.items():
        for setting, value in (config.settings or {}).items():
            if setting == VOTERS_SETTING and server in outdated_servers:
                continue  # voters can change while servers run, so an old list proves no drift
            servers_by_value = values_by_setting.setdefault(setting, {})
            servers_by_value[value] = (*servers_by_value.get(value, ()), server)
    return {
        setting: servers_by_value
        for setting, servers_by_value in values_by_setting.items()
        if len(servers_by_value) > 1
    }


def find_diverged_digests(configs: Mapping[str, ServerConfig]) -> dict[str, tuple[str, ...]]:
    """Group the servers by digest at the last zxid where the digests differ. Return {} if they never differ.

    Different digests at the same zxid mean that a server has wrong data.
    """
    digests_by_zxid: dict[int, dict[str, tuple[str, ...]]] = {}
    for server, config in configs.items():
        for zxid, digest in (config.digests or {}).items():
            servers_by_digest = digests_by_zxid.setdefault(zxid, {})
            servers_by_digest[digest] = (*servers_by_digest.get(digest, ()), server)

    for zxid in sorted(digests_by_zxid, reverse=True):  # the newest difference counts
        servers_by_digest = digests_by_zxid[zxid]
        # Digests of different versions can't be compared.
        versions = {digest.partition(":")[0] for digest in servers_by_digest}
        if len(servers_by_digest) > 1 and len(versions) == 1:
            return servers_by_digest
    return {}
