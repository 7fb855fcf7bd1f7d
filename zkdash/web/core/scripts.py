"""Join each of zkdash's JavaScript modules with all that it imports, so that browsers get it with one request.

Over HTTP/1.1, a browser requests six files at a time, and learns of a module's imports only when that has arrived.
In a bundle, each module is a function. The bundles of a page share their results, so a module still runs only once.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass

IMPORT = re.compile(r'^import (?:\{ (\w+(?:, \w+)*) \} from )?"(\.[^"]+)";$', re.MULTILINE)
EXPORT = re.compile(r"^export (?=(?:const|class|function|async function) (\w+))", re.MULTILINE)
OTHER_IMPORT_OR_EXPORT = re.compile(r"^(?:import|export) .*", re.MULTILINE)
DYNAMIC_IMPORT = re.compile(r'\bimport\(("\.[^"]+")\)')
LOADER = """\
const zkdashModules = (window.zkdashModules ??= new Map());
function defineModule(name, run) {
  if (zkdashModules.has(name)) return;
  zkdashModules.set(name, null);
  try {
    zkdashModules.set(name, run(new URL(staticRoot + name, import.meta.url).href));
  } catch (error) {
    reportError(error);
  }
}
"""
"""As with separate script elements, an error in one module doesn't stop those that don't use it."""


@dataclass(frozen=True, slots=True)
class _Module:
    definition: str
    imports: list[tuple[str, set[str]]]
    """The paths of other modules, each with the names that are taken from it."""
    exports: list[str]


def bundle_modules(source_by_path: Mapping[str, str]) -> dict[str, str]:
    """Return the bundle of each module, which has the same exports. Paths are relative to static/.

    Raises ValueError for a missing or circular import, and for other syntax than that of IMPORT and EXPORT.
    """
    modules = {path: _parse_module(path, source.replace("\r\n", "\n")) for path, source in source_by_path.items()}
    return {path: _build_bundle(path, modules) for path in modules}


def _parse_module(path: str, source: str) -> _Module:
    imports = []

    def replace_import(match: re.Match[str]) -> str:
        names, relative_path = match.groups()
        imported_path = posixpath.normpath(posixpath.join(posixpath.dirname(path), relative_path))
        imports.append((imported_path, set(names.split(", ")) if names else set()))
        return f'const {{ {names} }} = zkdashModules.get("{imported_path}");' if names else ""

    exports = EXPORT.findall(source)
    body = EXPORT.sub("", IMPORT.sub(replace_import, source))
    if unsupported := OTHER_IMPORT_OR_EXPORT.search(body):
        raise ValueError(f"static/{path}: this form can't be bundled: {unsupported[0]}")

    # URLs stay relative to the module, in whichever bundle it is.
    body = DYNAMIC_IMPORT.sub(r"import(new URL(\1, moduleUrl))", body).replace("import.meta.url", "moduleUrl")
    definition = f'defineModule("{path}", (moduleUrl) => {{\n{body}\nreturn {{ {", ".join(exports)} }};\n}});\n'
    return _Module(definition, imports, exports)


def _build_bundle(path: str, modules: Mapping[str, _Module]) -> str:
    parts = [f'const staticRoot = "{"../" * path.count("/")}";\n', LOADER]
    parts += [modules[each].definition for each in _list_in_running_order(path, modules)]
    if exports := modules[path].exports:
        # Under their own names, they would hide globals from the other modules.
        parts += [f'const ${name} = zkdashModules.get("{path}").{name};\n' for name in exports]
        parts += [f"export {{ ${name} as {name} }};\n" for name in exports]
    return "".join(parts)


def _list_in_running_order(path: str, modules: Mapping[str, _Module], importers: tuple[str, ...] = ()) -> list[str]:
    if path in importers:
        raise ValueError(f"circular import: {' -> '.join((*importers, path))}")

    paths = []
    for imported_path, names in modules[path].imports:
        if imported_path not in modules:
            raise ValueError(f"static/{path}: {imported_path} doesn't exist")
        if missing := names.difference(modules[imported_path].exports):
            raise ValueError(f"static/{path}: {imported_path} doesn't export {min(missing)}")
        paths += _list_in_running_order(imported_path, modules, (*importers, path))
    return list(dict.fromkeys([*paths, path]))
