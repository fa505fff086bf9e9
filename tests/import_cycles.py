#!/usr/bin/env python3
"""Fails if more than three Rust files import each other in a cycle, if a module of `src/` imports
one that `src/main.rs` declares after it, or if a strategy imports another.

A file imports the file that defines an item which it names, in a `use` or in a path; re-exports
are followed. Test code, `mod` declarations and visibilities do not count.

    tests/import_cycles.py [DIRECTORY...]
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

FILES_MAX = 3
CONTROLLER = Path("src/main.rs")
STRATEGIES = [Path("src/strategies", name) for name in ("assess", "batch", "explore", "servers", "sweep")]

COMMENT_OR_LITERAL = re.compile(
    r"""//[^\n]*|/\*.*?\*/|\bb?r(\#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.[^']*|[^\\'])'""", re.DOTALL
)
TEST_ITEM = re.compile(r"#\[cfg\((?:all\()?test\b[^\]]*\]")
USE = re.compile(r"\buse\s+([^;]+);")
VISIBILITY = re.compile(r"\bpub\(in [\w:]+\)")
MOD = re.compile(r"\bmod\s+(\w+)\s*;")
PATH = re.compile(r"(?<![\w:])\w+(?:::\w+)+")
DEFINITION = re.compile(r"\b(?:fn|struct|enum|trait|type|const|static)\s+(\w+)")


@dataclass(eq=False)
class Module:
    """A source file, and the names that it brings into scope."""

    file: Path
    parent: "Module | None"
    children: dict[str, "Module"] = field(default_factory=dict)
    definitions: set[str] = field(default_factory=set)
    aliases: dict[str, list[str]] = field(default_factory=dict)
    globs: list[list[str]] = field(default_factory=list)
    paths: list[list[str]] = field(default_factory=list)


def product_code(file: Path) -> str:
    """The file without comments, literals and `#[cfg(test)]` items."""
    code = COMMENT_OR_LITERAL.sub(" ", file.read_text())
    while attribute := TEST_ITEM.search(code):
        depth, end = 0, attribute.end()
        while depth > 0 or code[end - 1] not in ";}":
            depth += (code[end] == "{") - (code[end] == "}")
            end += 1
        code = code[: attribute.start()] + code[end:]
    return code


def use_tree(text: str) -> Iterator[tuple[str, list[str]]]:
    """The name and path of each item of a `use` declaration."""
    prefixes: list[list[str]] = [[]]
    path: list[str] = []
    for token in [*re.findall(r"\w+|[{},*]", text), ","]:
        if token == "{":
            prefixes.append(prefixes[-1] + path)
        elif token not in ",}":
            path.append(token)
            continue
        elif path:
            full = prefixes[-1] + (path[:-2] if "as" in path else path)
            full = full[:-1] if full[-1] == "self" else full
            yield (path[-1] if "as" in path else full[-1]), full
        if token == "}":
            prefixes.pop()
        path = []


def load(file: Path, parent: Module | None) -> Iterator[Module]:
    """The module in this file, followed by its descendants."""
    code = product_code(file)
    module = Module(file, parent, definitions=set(DEFINITION.findall(code)))
    for declaration in USE.findall(code):
        for name, path in use_tree(declaration):
            module.paths.append(path)
            if name == "*":
                module.globs.append(path[:-1])
            else:
                module.aliases[name] = path
    module.paths += [path.split("::") for path in PATH.findall(USE.sub("", VISIBILITY.sub("", code)))]
    yield module
    directory = file.parent if file.stem in ("lib", "main", "mod") else file.with_suffix("")
    for name in MOD.findall(code):
        for candidate in (directory / f"{name}.rs", directory / name / "mod.rs"):
            if candidate.exists():
                descendants = list(load(candidate, module))
                module.children[name] = descendants[0]
                yield from descendants


def resolve(module: Module, path: list[str], depth: int = 0) -> Module | None:
    """The module that defines the item, or None if it is not in this crate."""
    if not path or path == ["*"]:
        return module
    head, *rest = path
    if depth > 20:
        return None
    if head == "crate":
        return resolve(module.parent, path, depth) if module.parent else resolve(module, rest, depth)
    if head in ("self", "super"):
        return resolve(module.parent or module if head == "super" else module, rest, depth)
    if head in module.children and (rest or head not in module.aliases):
        return resolve(module.children[head], rest, depth)
    if head in module.aliases and module.aliases[head][0] != head:
        return resolve(module, module.aliases[head] + rest, depth + 1)
    if head in module.aliases and head in module.children:
        return module.children[head]
    if head in module.definitions:
        return module
    globs = (resolve(module, glob + path, depth + 7) for glob in module.globs)
    return next(filter(None, globs), None)


def reachable(start: Module, imports: dict[Module, dict[Module, set[str]]]) -> set[Module]:
    """The modules that this one imports, directly or not, and itself."""
    seen, pending = {start}, [start]
    while pending:
        new = imports[pending.pop()].keys() - seen
        seen |= new
        pending += new
    return seen


def is_test(file: Path) -> bool:
    """The ground-truth tools are in `tests/`, but are programs."""
    return "tests" in file.parts and "truth" not in file.parts


def upward_imports(imports: dict[Module, dict[Module, set[str]]]) -> list[str]:
    """The imports in the controller that go from a layer to a higher one."""
    layers = MOD.findall(product_code(CONTROLLER))
    rank = {
        module: layers.index(Path(module.file.parts[1]).stem)
        for module in imports
        if module.parent and module.file.is_relative_to(CONTROLLER.parent)
    }
    return [
        f"{module.file} imports {', '.join(sorted(names))} from {target.file}, which is in a higher layer"
        for module in rank
        for target, names in imports[module].items()
        if rank.get(target, len(layers)) > rank[module]
    ]


def strategy_of(module: Module) -> Path | None:
    return next((path for path in STRATEGIES if module.file.with_suffix("").is_relative_to(path)), None)


def imports_between_strategies(imports: dict[Module, dict[Module, set[str]]]) -> list[str]:
    return [
        f"{module.file} imports {', '.join(sorted(names))} from {target.file}: move that beside the strategies"
        for module in imports
        for target, names in imports[module].items()
        if strategy_of(module) and strategy_of(target) not in (None, strategy_of(module))
    ]


def main() -> int:
    """Prints each cycle that is too large, with the imports that form it."""
    listed = subprocess.check_output(["git", "ls-files", "--", *sys.argv[1:]], text=True)
    files = map(Path, listed.splitlines())
    roots = [f for f in files if f.name in ("lib.rs", "main.rs") and not is_test(f)]
    modules = [module for root in roots for module in load(root, None)]
    imports: dict[Module, dict[Module, set[str]]] = {module: {} for module in modules}
    for module in modules:
        for path in module.paths:
            target = resolve(module, path)
            if target and target is not module:
                imports[module].setdefault(target, set()).add(path[-1])
    reach = {module: reachable(module, imports) for module in modules}
    cycles = {frozenset(other for other in reach[m] if m in reach[other]) for m in modules}
    large = sorted((cycle for cycle in cycles if len(cycle) > FILES_MAX), key=len)
    for cycle in large:
        print(f"{len(cycle)} files import each other; move what they share to a file of its own:")
        for module in sorted(cycle, key=lambda m: m.file):
            targets = [(t, names) for t, names in imports[module].items() if t in cycle]
            for target, names in targets:
                print(f"  {module.file} -> {target.file}: {', '.join(sorted(names))}")
    upward = upward_imports(imports)
    print(*upward, f"{len(upward)} imports of a higher layer", sep="\n")
    between = imports_between_strategies(imports)
    print(*between, f"{len(between)} imports between strategies", sep="\n")
    print(f"{len(modules)} Rust files, {len(large)} import cycles of more than {FILES_MAX} files")
    return 1 if large or upward or between or not modules else 0


if __name__ == "__main__":
    sys.exit(main())
