"""Parse values: durations, sizes, addresses, URLs and patterns."""

from __future__ import annotations

import contextlib
import ipaddress
import math
import re
from collections.abc import Callable, Iterator
from urllib.parse import urlsplit

from asab.utils import convert_to_seconds, string_to_boolean

from zkdash.common.globs import unmatched as unmatched  # plugins may import it from here
from zkdash.common.parsing import parse_duration_ms, parse_size_bytes
from zkdash.common.words import format_size
from zkdash.config.ini import printable

ZOOKEEPER_PORT = 2181
MAX_NAME_CHARACTERS = 100
LOOPBACK = "127.0.0.1"
WRITE_SERVERS = "write HOST:PORT,HOST:PORT with the client ports, or paste only the one setting that has them"


def name(text: str) -> str:
    """Parse the name of a cluster or alert. Names are used in URLs and HTML IDs."""
    if not re.fullmatch(rf"[A-Za-z0-9._-]{{1,{MAX_NAME_CHARACTERS}}}", text) or text in {".", ".."}:
        raise ValueError(
            f"a name has 1 to {MAX_NAME_CHARACTERS} letters (a to z), digits, -, _ and ., and is neither . nor .."
        )
    return text


def yes_no(text: str) -> bool:
    try:
        return bool(string_to_boolean(text))
    except ValueError:
        raise ValueError("write yes or no") from None


def one_of(*allowed: str) -> Callable[[str], str]:
    """Return a parser that accepts only these words, in upper or lower case, and returns them as they are here."""
    by_lower_case = {word.lower(): word for word in allowed}

    def parse(text: str) -> str:
        if text.lower() not in by_lower_case:
            raise ValueError(f"write {', '.join(allowed[:-1])} or {allowed[-1]}")
        return by_lower_case[text.lower()]

    return parse


def matching(pattern: str, allowed: str) -> Callable[[str], str]:
    """Return a parser for text that fully matches a regular expression. `allowed` says what to write."""

    def parse(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ValueError(allowed)
        return text

    return parse


def lines[T](parse: Callable[[str], T]) -> Callable[[str], tuple[T, ...]]:
    """Return a parser of one value per line. Duplicates are removed."""

    def parse_lines(text: str) -> tuple[T, ...]:
        items = [parse(line.strip()) for line in text.split("\n") if line.strip()]
        return tuple(dict.fromkeys(items))

    return parse_lines


def named(text: str) -> tuple[tuple[str, str], ...]:
    """Parse lines of NAME=value to pairs. Errors never contain any part of them."""
    values_by_name = {}
    for line in lines(str)(text):
        match = re.fullmatch(r"(?P<name>[A-Za-z_][A-Za-z0-9_]*)\s*=\s*(?P<value>[^\0]*)", line)
        if match is None:
            raise ValueError("write NAME=value, one per line")
        values_by_name[match["name"]] = match["value"]
    return tuple(values_by_name.items())


def whole_number(text: str, low: int, high: int, what: str) -> int:
    if not re.fullmatch(r"[0-9]{1,18}", text) or not low <= int(text) <= high:
        raise ValueError(f"write {what}, a whole number from {low} to {high}")
    return int(text)


def _parse_duration_s(text: str) -> float:
    """asab's notation comes first: a bare number is seconds, and 1M is 31 days, not a minute."""
    try:
        return float(convert_to_seconds(text))
    except ValueError, OverflowError:
        if re.search(r"M(?![A-Za-z])", text):
            raise ValueError("M can mean months or minutes: use d or min") from None
        return parse_duration_ms(text) / 1000


_DURATION_EXAMPLES = ("10s", "2m", "1h", "7d", "30d")


def seconds(text: str, low: float, high: float) -> float:
    """Parse a duration to seconds: 500ms, 10s, 2m, 2 h 5 min, or a number of seconds."""
    try:
        value = _parse_duration_s(text)
    except ValueError:
        value = math.nan
    if not low <= value <= high:  # also rejects nan
        span = f"from {_format_duration(low)} to {_format_duration(high)}"
        in_span = [example for example in _DURATION_EXAMPLES if low <= _parse_duration_s(example) <= high]
        examples = " or ".join(in_span[:2])
        raise ValueError(f"write a duration {span}, such as {examples}; without a unit, it's in seconds")
    return value


def _format_duration(value_s: float) -> str:
    if value_s > 86_400 and value_s % 86_400 == 0:
        return f"{value_s // 86_400:.0f}d"
    if value_s > 0 and value_s % 3600 == 0:
        return f"{value_s // 3600:.0f}h"
    return f"{value_s:.15g}s"


def size(text: str, low: int, high: int) -> int:
    """Parse a size to bytes: 500 MB, 2 GiB, or a number. K, M, G and T are powers of 1024."""
    with contextlib.suppress(ValueError):
        size_bytes = parse_size_bytes(text)
        if low <= size_bytes <= high:
            return size_bytes
    raise ValueError(f"write a size from {format_size(low)} to {format_size(high)}, such as 500 MiB or 2 GiB")


def one_line(text: str) -> str:
    for character in text:
        if character == "\n":
            raise ValueError("write one line of printable text: it continues on the next line")
        if printable(character) != character:
            raise ValueError(f"write one line of printable text: it has the character U+{ord(character):04X}")
    return text


def words(text: str) -> list[str]:
    """Split a list at commas, semicolons, white space and line breaks."""
    return [word for word in re.split(r"[,;\s]+", text) if word]


_FORBIDDEN_PATH_CHARACTER = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")


def path_error(path: str) -> str:
    """Return why ZooKeeper's PathUtils.validatePath would reject a znode's path; "" if it's valid."""
    if not path.startswith("/"):
        return "a path must start with /"

    names = path[1:].split("/") if path != "/" else []
    if "" in names:
        return "a path can't contain // or end with /"
    if "." in names or ".." in names:
        return "a path can't contain . or .. as a component"

    refused = _FORBIDDEN_PATH_CHARACTER.search(path)
    return f"ZooKeeper doesn't allow the character U+{ord(refused[0]):04X} in a path" if refused else ""


def znode_path(text: str) -> str:
    """Parse a znode's path, "/a/b". Surrounding slashes are ignored."""
    path = "/" + text.strip("/")
    if error := path_error(path):
        raise ValueError(f"write a path such as /a/b: {error}")
    return path


class NoServerList(ValueError):
    """A text has more than addresses, so it's unknown which rule of their syntax was meant."""


_LIKE_AN_ADDRESS = re.compile(
    r"(?![0-9]+$|-)(?:\[[\w:.%]*\]\w*|[\w.-]+)(?::\w*)?|[0-9a-f:]*::[0-9a-f:]*", re.IGNORECASE
)


def is_srv(name_of_host: str) -> bool:
    """Return whether a host name refers to SRV records in DNS (RFC 2782), such as _zookeeper._tcp.example.com."""
    return re.match(r"_[^.]+\._(?:tcp|udp)\.", name_of_host) is not None


def servers(text: str) -> tuple[tuple[str, int], ...]:
    """Parse ZooKeeper servers to (host, port), without brackets around IPv6 addresses. The default port is 2181.

    The name of SRV records is returned like a host. It must be the only entry.
    """
    if not all(map(_LIKE_AN_ADDRESS.fullmatch, words(text))):
        raise NoServerList(WRITE_SERVERS)

    addresses: list[tuple[str, int]] = []
    for word in words(text):
        address = _parse_server(word)
        if address in addresses:
            raise ValueError(f"{word} is listed twice")
        addresses.append(address)
    if not addresses:
        raise ValueError("write at least one server, HOST:PORT")

    srv_names = [server_host for server_host, _ in addresses if is_srv(server_host)]
    if srv_names and len(addresses) > 1:
        raise ValueError(f"write {srv_names[0]} alone: its DNS SRV records list all servers")
    return tuple(addresses)


def _parse_server(text: str) -> tuple[str, int]:
    server_host, port = host_port(text)
    if port == 0:
        raise ValueError("a port must be from 1 to 65535")
    if port is not None and is_srv(server_host.lower()):
        raise ValueError(f"write {server_host} without a port: the DNS SRV records include it")
    return server_host.lower(), port or ZOOKEEPER_PORT


def listen(text: str) -> tuple[tuple[str, int], ...]:
    """Parse addresses to listen on, HOST:PORT or asab's ADDRESS PORT, to (host, port)."""
    addresses: list[tuple[str, int]] = []
    for word in _split_addresses(text):
        if re.fullmatch("[0-9]+", word):
            word = f"{LOOPBACK}:{word}"
        lacks_host = re.match(r"\*?:[^:]*$", word) is not None  # :2180 or *:2180
        if lacks_host:
            bare_port = _parse_port(word.partition(":")[2])
            raise ValueError(f"write 0.0.0.0:{bare_port} for all addresses, or {LOOPBACK}:{bare_port} for this machine")

        address, port = host_port(word)
        if port is None:
            raise ValueError(f"{word} has no port: write {word}:2180")
        if (address, port) in addresses and port:  # port 0 takes another free one each time
            raise ValueError(f"{word} is listed twice")
        addresses.append((address, port))
    if not addresses:
        raise ValueError("write HOST:PORT, such as 127.0.0.1:2180")
    return tuple(addresses)


def _split_addresses(text: str) -> Iterator[str]:
    """Split `text` into addresses, and join ADDRESS PORT to ADDRESS:PORT."""
    for part in re.split(r"[,;\n]", text):
        pieces = part.split()
        if len(pieces) == 2 and (address := _join_host_and_port(*pieces)):
            yield address
        else:
            yield from pieces


def _join_host_and_port(host_text: str, port_text: str) -> str | None:
    """Return HOST:PORT; None if the two words are addresses of their own, as in "2180 2181" or "a:2180 2181"."""
    if host_text.isdecimal() or not port_text.isdecimal():
        return None

    is_bare_ipv6 = host_text.count(":") > 1 and not host_text.startswith("[")
    if is_bare_ipv6:
        host_text = f"[{host_text}]"
    _, own_port = host_port(host_text)
    return f"{host_text}:{port_text}" if own_port is None else None


def is_loopback(address: str) -> bool:
    """Return whether only this machine can reach an address; False for host names other than localhost and below."""
    if address.lower() == "localhost" or address.lower().endswith(".localhost"):
        return True
    try:
        ip = ipaddress.ip_address(address.strip("[]"))
    except ValueError:
        return False
    mapped = ip.ipv4_mapped if isinstance(ip, ipaddress.IPv6Address) else None
    return (mapped or ip).is_loopback


def host_names(text: str) -> tuple[str, ...]:
    """Parse host names that browsers use, to lower case. IPv6 addresses are returned in brackets."""
    return tuple(dict.fromkeys(map(_parse_host_name, words(text))))


def _parse_host_name(word: str) -> str:
    if "/" in word:
        raise ValueError("write host names only: no https://, port or path")
    host_name, port = host_port(word)
    if port is not None:
        raise ValueError(f"write {word.rpartition(':')[0]} without its port")
    return f"[{host_name}]" if ":" in host_name else host_name.lower().rstrip(".")


def host_port(text: str) -> tuple[str, int | None]:
    """Parse "host:port", "host", "[v6]:port" or "[v6]" to a host and port (None if missing)."""
    if "@" in text:
        raise ValueError("write HOST:PORT, without a username or password")
    if text.startswith("["):
        return _parse_ipv6_and_port(text)

    address, colon, port_text = text.partition(":")
    if ":" in port_text:
        raise ValueError("put IPv6 addresses in brackets: [2001:db8::1]:2181")
    return host(address), _parse_port(port_text) if colon else None


def _parse_ipv6_and_port(text: str) -> tuple[str, int | None]:
    advice = "write an IPv6 address as [2001:db8::1]:2181"
    address, closing_bracket, after_bracket = text.removeprefix("[").partition("]")
    if not closing_bracket or (after_bracket and not after_bracket.startswith(":")):
        raise ValueError(advice)
    try:
        address = str(ipaddress.IPv6Address(address))
    except ValueError:
        raise ValueError(advice) from None

    port = _parse_port(after_bracket.removeprefix(":")) if after_bracket else None
    return address, port


def host(text: str) -> str:
    """Parse a host name or an IPv4 address."""
    if re.fullmatch(r"[0-9.]+", text):
        try:
            return str(ipaddress.IPv4Address(text))
        except ValueError:
            raise ValueError("an IPv4 address has four numbers from 0 to 255, such as 10.0.0.1") from None
    if len(text) > 253 or not re.fullmatch(r"(?:[A-Za-z0-9_][A-Za-z0-9_-]{0,62}(?:\.|$))+", text):
        raise ValueError("a host name can contain only letters (a to z), digits, - and .; an IPv6 address needs []")
    return text


def _parse_port(text: str) -> int:
    if not re.fullmatch("[0-9]{1,5}", text) or int(text) > 65535:
        raise ValueError("a port must be a number from 1 to 65535")
    return int(text)


def http_url(text: str) -> str:
    """Parse an absolute http or https URL. Errors never contain any part of it."""
    allowed = "write a URL such as https://example.com/path"
    if not text.isascii() or not text.isprintable() or " " in text:
        raise ValueError(f"{allowed}; other characters are written as %XX")
    try:
        url = urlsplit(text)
        _ = url.port  # raises ValueError if it's invalid
    except ValueError:
        raise ValueError(allowed) from None

    if url.scheme not in {"http", "https"} or not url.hostname:
        raise ValueError(f"{allowed}: http:// or https://, and a host")
    if url.fragment:
        raise ValueError(f"{allowed}, without a #")

    _login, _, address = url.netloc.rpartition("@")
    host_port(address)  # only for its errors
    return url.scheme + text[len(url.scheme) :]  # as it's written, but with the scheme in lower case


def url_template(text: str, **examples: str) -> str:
    """Parse an HTTP URL that may contain {name} for each of the names in `examples`."""
    url = text.partition("#")[0]
    for name, example in examples.items():
        url = url.replace(f"{{{name}}}", example)
    http_url(url)
    return text


def admin_urls(text: str) -> tuple[str, ...]:
    """Parse the URLs of AdminServers: one with {host}, one for each server, or () for "off"."""
    if text.strip().lower() in {"off", "no"}:
        return ()

    urls = tuple(word.rstrip("/") for word in words(text))
    for url in urls:
        example = http_url(url.replace("{host}", "host"))
        if any(sign in example for sign in "@?{}"):
            raise ValueError("write http://{host}:8080/commands or off: no user, no ? and no other braces")

    has_placeholder = any("{host}" in url for url in urls)
    if not urls or (has_placeholder and len(urls) > 1):
        raise ValueError("write one URL with {host} in it, a URL for each of the servers, or off")
    return urls


def patterns(text: str) -> tuple[str, ...]:
    """Parse a list of shell patterns for names without spaces, such as those of rules, and remove duplicates."""
    return tuple(dict.fromkeys(map(one_line, words(text))))
