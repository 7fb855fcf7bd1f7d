"""Static files, which are hashed at startup and compressed when first requested, and the compression of responses."""

from __future__ import annotations

import gzip
import hashlib
import mimetypes
import re
import zlib
from compression import zstd
from dataclasses import dataclass
from functools import cache, cached_property
from pathlib import Path

from aiohttp import web

import zkdash
from zkdash.common import StartError
from zkdash.web.core.scripts import bundle_modules
from zkdash.web.core.urls import site_url_for

ZERO_WEIGHT = re.compile(r"q=0(\.0{0,3})?")
ZSTD = "zstd"
GZIP = "gzip"
ZSTD_LEVEL = 3
GZIP_LEVEL = 3
COMPRESSED_TYPES = ("text/", "image/svg+xml", "application/json")
CONTENT_TYPES = {".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", ".woff2": "font/woff2"}
TEXT_SUFFIXES = (".js", ".css", ".svg")
"""These files are served with LF, even from a checkout with CRLF."""
XML_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
INDENT_OR_COMMENT_LINE = re.compile(rb"^ *(?://.*|/\*(?:(?!\*/).)*\*/)$|^ +", re.MULTILINE)
"""What is left out of zkdash's own scripts and of all.css."""
CSS_FILLER = re.compile(rb'("[^"\n]*")| */\*.*?\*/|;? (?=[{}])|(?<=[{;:,]) |(?<=[{}])\n+', re.DOTALL)
"""The comments and optional spaces that are left out of all.css. Its group matches strings, which stay as they are."""
MODULE_NAME = re.compile(r"js/(?!early/).*\.js")
"""The scripts in js/early/ are no modules, because they run before the page is parsed."""
VERSION_CHARS = 12
CACHE_FOREVER = "public, max-age=31536000, immutable"


def accepts_encoding(request: web.Request, encoding: str) -> bool:
    """Return whether the client accepts this Content-Encoding (RFC 9110, 12.5.3). Its preferences are ignored."""
    for accepted in request.headers.get("Accept-Encoding", "").lower().split(","):
        name, _, weight = accepted.replace(" ", "").partition(";")
        if name == encoding:
            return not ZERO_WEIGHT.fullmatch(weight)
    return False


def choose_encoding(request: web.Request) -> str:
    """Return the Content-Encoding of a page for this client, "" for none."""
    return next((encoding for encoding in (ZSTD, GZIP) if accepts_encoding(request, encoding)), "")


def compress(body: bytes, encoding: str) -> bytes:
    """Return the body in this Content-Encoding."""
    if encoding == ZSTD:
        return zstd.compress(body, ZSTD_LEVEL)
    if encoding == GZIP:
        return zlib.compress(body, GZIP_LEVEL, wbits=16 + zlib.MAX_WBITS)
    return body


def find_assets_root() -> Path:
    """Return the directory that contains templates/ and static/: the package of a wheel, or the top of the checkout."""
    package = Path(zkdash.__file__).parent
    return package if (package / "templates").is_dir() else package.parent


@dataclass(frozen=True)
class Asset:
    """A static file."""

    body: bytes
    content_type: str

    @cached_property
    def gzipped(self) -> bytes | None:
        """The compressed file; None if compression doesn't make it smaller."""
        if not self.content_type.startswith(COMPRESSED_TYPES):
            return None
        compressed = gzip.compress(self.body, compresslevel=9, mtime=0)
        return compressed if len(compressed) < len(self.body) else None


class Assets:
    """The files of a static directory. `version` changes with any of them, so browsers can cache them forever."""

    def __init__(self, folder: Path) -> None:
        if not (folder / "vendor").is_dir():
            raise StartError(f"{folder}/vendor is missing: run `make setup`, which builds the files for browsers")

        self.files: dict[str, Asset] = {}
        for path in sorted(folder.rglob("*")):
            if path.is_file() and not path.name.startswith("."):
                self.files[path.relative_to(folder).as_posix()] = _load_asset(path)
        self.files["css/all.css"] = self._bundle_stylesheets()
        self.files |= self._bundle_scripts()

        digest = hashlib.sha256()
        for name, asset in self.files.items():
            digest.update(name.encode() + b"\0" + asset.body)
        self.version = digest.hexdigest()[:VERSION_CHARS]

    def _bundle_stylesheets(self) -> Asset:
        """Return the stylesheets of all pages as one file, which saves requests and compresses better."""
        css = b"\n".join(self.files[name].body for name in self._list_names("css", ".css"))
        css = INDENT_OR_COMMENT_LINE.sub(b"", css)
        css = CSS_FILLER.sub(rb"\1", css)
        return Asset(css, CONTENT_TYPES[".css"])

    def _bundle_scripts(self) -> dict[str, Asset]:
        """Return each module with all that it imports. js/all.js imports those that are directly in js/."""
        sources = {name: asset.body.decode() for name, asset in self.files.items() if MODULE_NAME.fullmatch(name)}
        sources["js/all.js"] = "".join(f'import "../{name}";\n' for name in self._list_names("js", ".js"))
        return {name: Asset(bundle.encode(), CONTENT_TYPES[".js"]) for name, bundle in bundle_modules(sources).items()}

    def url(self, name: str) -> str:
        """Return the URL of static/`name`. Raises KeyError."""
        if name not in self.files:
            raise KeyError(f"no file static/{name}")
        return site_url_for(f"/static/{self.version}/{name}")

    def _list_names(self, folder: str, suffix: str) -> list[str]:
        return sorted(name for name in self.files if name.endswith(suffix) and name.rpartition("/")[0] == folder)

    def read_icon_markup(self, name: str) -> str:
        """Return the SVG of an icon as markup. Raises KeyError."""
        svg = XML_COMMENT.sub("", self.files[f"vendor/icons/{name}.svg"].body.decode())
        content_start = svg.index(">", svg.index("<svg")) + 1
        content = svg[content_start : svg.rindex("</svg>")]
        return " ".join(content.split())


@cache
def get_assets() -> Assets:
    """Return zkdash's own assets. Raises StartError if they haven't been built."""
    return Assets(find_assets_root() / "static")


def _load_asset(path: Path) -> Asset:
    """Read a static file and return it as an asset."""
    content_type = CONTENT_TYPES.get(path.suffix) or mimetypes.guess_type(path.name)[0] or "application/octet-stream"
    body = path.read_bytes()
    is_vendored = "vendor" in path.parts[-3:]
    if path.suffix in TEXT_SUFFIXES and not is_vendored:
        body = body.replace(b"\r\n", b"\n")
    if path.suffix == ".js" and not is_vendored:
        body = INDENT_OR_COMMENT_LINE.sub(b"", body)
    return Asset(body, content_type)


async def serve_asset(request: web.Request) -> web.Response:
    """GET /static/{version}/{path}. Requests for another version get the current file, uncached."""
    assets = get_assets()
    asset = assets.files.get(request.match_info["path"])
    if asset is None:
        raise web.HTTPNotFound(text="File not found.")

    is_current = request.match_info["version"] == assets.version
    headers = {"Cache-Control": CACHE_FOREVER if is_current else "no-store", "Vary": "Accept-Encoding"}
    body = asset.body
    if asset.gzipped is not None and accepts_encoding(request, GZIP):
        body = asset.gzipped
        headers["Content-Encoding"] = GZIP

    charset = "utf-8" if asset.content_type.startswith("text/") else None
    return web.Response(body=body, content_type=asset.content_type, charset=charset, headers=headers)
