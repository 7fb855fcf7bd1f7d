"""Read a cluster's servers and path as ZooKeeper writes them, and as people paste them from other programs. Pure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from xml.etree import ElementTree

from zkdash.config import values

OPTIONS_IN_PATH = "the ? and everything after it is a part of the path: remove it if it's an option of another program"
REPEATED_PATH = "the path is repeated after each server: write it once, after the last one: HOST:PORT,HOST:PORT/PATH"
COMPLETE_NODES = "write HOST:PORT,HOST:PORT, or only whole <node><host>HOST</host><port>PORT</port></node> elements"
PARTLY_SECURE = "only some nodes are secure, but zkdash uses TLS for all servers or for none: list those of one kind"

_SETTING_NAME = re.compile(
    r"""
    ^ \s* (?:
        --?[a-z-]+ \s+                                   # -server
      | (?: export \s+ )? -{0,2}
        (?! server\.\d ) [A-Za-z][\w.-]* \s* =           # export ZK_HOST=, -DzkHost=
      | (?: (?! server\.\d ) -{0,2} [A-Za-z][\w.-]* :\s+ )+  # YAML: zookeeper: hosts:
    )
    """,
    re.VERBOSE,
)
_MEMBER_OF_JSON = re.compile(r'\s*"[A-Za-z][\w.-]*"\s*:(?P<value>.*?),?\s*', re.DOTALL)
_QUOTE_AROUND_ITEM = re.compile(r"""(?<![^\s,])["']|["'](?![^\s,])""")
_SCHEME = re.compile(
    r"""
    ^ (?: zookeeper | zk | zk\+\w+ | hbase\+zk ) ://     # BookKeeper: zk+hierarchical://
  | ^ (?: metadata-store: )? zk: (?= [a-z\[] | \d+\. )   # Pulsar; but zk:2181 is a host and its port
    """,
    re.VERBOSE | re.IGNORECASE,
)
_LIST_IN_BRACKETS = re.compile(r"\[(?P<servers>[^/]*)\](?P<path>/.*)?", re.DOTALL)
_IPV6_IN_BRACKETS = re.compile(r"\[[0-9a-f]*:[0-9a-f]*:[^\[\],]*\]", re.IGNORECASE)
_HBASE_CLUSTER_KEY = re.compile(r"(?P<quorum>[^/]+?):(?P<port>\d+):(?P<parent>/.*)")
_JAVA_ADDRESS = re.compile(
    r"""
    (?P<before> ^ | [\s,;] )
    (?P<host> [\w.-]* ) /
    (?P<ip> <unresolved> | \d+ (?: \.\d+ ){3} | \[ [0-9a-f:]+ \] | [0-9a-f]+ (?: :[0-9a-f]+ ){7} )
    : (?P<port> \d+ ) (?= $ | [\s,;/] )
    """,
    re.VERBOSE,
)
_XML_DECLARATION = re.compile(r"<\?xml[^>]*\?>")
_HOST_AND_PORT = re.compile(
    r"""
    (?<! [\w.-] ) ( (?: [a-z_][\w.-]* | \d+ (?: \.\d+ ){3} | \[ [0-9a-f:]+ \] ) : \d{4,5} )
    (?! [\w@-] | [.:]\d )  # not a password, a range, or the first of a member's ports
    (?: :? ( (?: /[\w.-]+ )+ ) (?! [\w.:-] ) )?
    """,
    re.VERBOSE | re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class ConnectionString:
    """Servers as text, and the path, "/a/b" or "". `advice` says how to write them, if something else may be meant."""

    servers: str
    path: str
    advice: str = ""
    needs_tls: bool = False


def parse_connection_string(text: str) -> ConnectionString:
    """Read servers and a path, also with the name of another program's setting before them. Raises ValueError."""
    try:
        connection = _parse_any_notation(text)
        values.servers(connection.servers)
    except ValueError as error:
        is_foreign = isinstance(error, values.NoServerList) or (re.search(r'"|:\s', text) and "<" not in text)
        raise (ask_for_servers(text) if is_foreign else error) from None
    return connection


def ask_for_servers(text: str) -> values.NoServerList:
    """Return the error for a text that can't be read."""
    found = find_servers(text)
    return values.NoServerList(values.WRITE_SERVERS + (f". Did you mean {found}?" if found else ""))


def find_servers(text: str) -> str:
    """Return the HOST:PORT pairs in any text, and the first path. They may be other programs' addresses."""
    path_by_server = dict(_HOST_AND_PORT.findall(re.sub(r"(?m)^\s*#.*|\\(?=[:/])", "", text)))
    return ",".join(path_by_server) + next(filter(None, path_by_server.values()), "")


def _parse_any_notation(text: str) -> ConnectionString:
    if "<host" in text or "<!--" in text:
        return _parse_clickhouse(text)

    text = _remove_setting_name(text)
    text = _SCHEME.sub("", text)
    text = text.replace("?backup=", ",")  # Dubbo
    text = _unwrap_list(text)

    if cluster_key := _HBASE_CLUSTER_KEY.fullmatch(text):
        return _parse_hbase(cluster_key)
    if _JAVA_ADDRESS.match(text):
        return _parse_java_addresses(text)
    return split_servers_and_path(text)


def split_servers_and_path(text: str) -> ConnectionString:
    """Split "HOST:PORT,HOST:PORT/PATH", ZooKeeper's own notation. Raises ValueError.

    ZooKeeper's clients treat everything after the first slash as the path. This function also accepts the same path
    after each server; any other comma or server after the first slash is an error.
    """
    if "://" in text:
        raise values.NoServerList(values.WRITE_SERVERS)

    servers, slash, path = text.partition("/")
    has_server_in_path = re.search(r"[,\n]|[\s;][^\s;/]+:[0-9]", path) is not None
    if servers and has_server_in_path:
        return _split_repeated_path(text)
    if re.search(r"\?\w+=", path):
        return ConnectionString(servers, slash + path, OPTIONS_IN_PATH)
    return ConnectionString(servers, slash + path)


def _split_repeated_path(text: str) -> ConnectionString:
    servers = []
    paths = []
    for word in values.words(text):
        server, slash, path = word.partition("/")
        servers.append(server)
        paths.append(slash + path)

    values.servers(",".join(servers))  # else the path is the least of its problems
    is_one_path = all(paths) and len({path.strip("/") for path in paths}) == 1
    if not is_one_path or not all(servers):
        raise ValueError(
            "write the path once, after the last server: HOST:PORT,HOST:PORT/PATH; a path with a comma belongs in the"
            " option path"
        )
    return ConnectionString(",".join(servers), paths[0], REPEATED_PATH if len(servers) > 1 else "")


def _remove_setting_name(text: str) -> str:
    """Return the value of a line in another program's configuration, without its quotes."""
    member = _MEMBER_OF_JSON.fullmatch(text)
    value = member["value"] if member else _SETTING_NAME.sub("", text)
    return value.strip().strip("\"'")


def _unwrap_list(text: str) -> str:
    """Remove the brackets and quotes of a list in YAML or JSON, such as Patroni's ['zk1:2181', 'zk2:2181']."""
    in_brackets = _LIST_IN_BRACKETS.fullmatch(text)
    if in_brackets and not _IPV6_IN_BRACKETS.match(text):
        text = in_brackets["servers"] + (in_brackets["path"] or "")

    servers, slash, path = text.partition("/")
    return _QUOTE_AROUND_ITEM.sub("", servers) + slash + path


def _parse_hbase(cluster_key: re.Match[str]) -> ConnectionString:
    """Read HOST,HOST:PORT:/PARENT. The port is that of all servers that have none of their own."""
    servers = []
    for server in values.words(cluster_key["quorum"]):
        has_port = re.search(r":\d+$", server) is not None
        servers.append(server if has_port else f"{server}:{cluster_key['port']}")
    return ConnectionString(",".join(servers), cluster_key["parent"])


def _parse_java_addresses(text: str) -> ConnectionString:
    """Read HOST/IP:PORT, as Java logs an address. To ZooKeeper's clients, this would be a host and a path."""

    def to_server(address: re.Match[str]) -> str:
        return address["before"] + format_server(address["host"] or address["ip"], address["port"])

    plain = split_servers_and_path(_JAVA_ADDRESS.sub(to_server, text))
    advice = f"this is read as an address from a Java log. To be clear, write {plain.servers}{plain.path}"
    return ConnectionString(plain.servers, plain.path, advice)


def format_server(host: str, port: str) -> str:
    """Return HOST:PORT, or only the host if the port is empty, with brackets around an IPv6 address."""
    if host.count(":") > 1 and not host.startswith("["):
        host = f"[{host}]"
    return f"{host}:{port}" if port else host


def _parse_clickhouse(text: str) -> ConnectionString:
    """Read the <node> elements of ClickHouse and their <root>, also within <zookeeper> or a whole file."""
    try:
        # Within an element, no DOCTYPE is allowed, so there are no entities that could expand.
        document = ElementTree.fromstring(f"<pasted>{_XML_DECLARATION.sub('', text)}</pasted>")  # noqa: S314
    except ElementTree.ParseError:
        raise ValueError(COMPLETE_NODES) from None

    section = next((element for element in document.iter() if element.tag.startswith("zookeeper")), document)
    nodes = [element for element in section.iter() if element.tag.startswith("node")]
    has_other_hosts = len(section.findall(".//host")) != len(nodes)
    if not nodes or has_other_hosts or not all(map(_has_literal_address, nodes)):
        raise ValueError(COMPLETE_NODES)

    servers = ",".join(format_server(_read_child_text(node, "host"), _read_child_text(node, "port")) for node in nodes)
    path = _read_child_text(section, ".//root")
    secure = [_read_child_text(node, "secure").lower() in {"1", "true", "yes", "on"} for node in nodes]
    if any(secure) and not all(secure):
        return ConnectionString(servers, path, PARTLY_SECURE)
    return ConnectionString(servers, path, needs_tls=all(secure))


def _read_child_text(element: ElementTree.Element, name: str) -> str:
    return element.findtext(name, "").strip()


def _has_literal_address(node: ElementTree.Element) -> bool:
    """Return False if a substitution such as from_env stands for the host or the port."""
    is_port_default_or_number = node.find("port") is None or _read_child_text(node, "port").isdecimal()
    return is_port_default_or_number and _read_child_text(node, "host") != ""
