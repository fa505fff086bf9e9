#!/usr/bin/env python3
"""Writes uses.rs, which uses the public API of every library crate, and only has to compile.

Usage: api.py RELEASE DIRECTORY, where the directory holds rustdoc's JSON for that release.
docs/internals/releases.md has the commands. Items that cannot be used from outside are listed on stderr.
"""
import json
import re
import sys
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any

# Traits without arguments whose implementations are checked.
TRAITS = {"Clone", "Copy", "Debug", "Default", "Display", "Eq", "Error", "Hash", "Ord", "PartialEq", "PartialOrd",
          "Send", "Sync", "Serialize", "FromStr", "Iterator"}
KEYWORDS = {"type", "match", "ref", "move", "gen", "in", "fn", "box", "final"}


class Unnameable(Exception):
    """The item mentions a type that no other crate can name."""


def parts(item: Json) -> tuple[str, Json]:
    """The variant of one of rustdoc's enumerations, and its content."""
    return (item, None) if isinstance(item, str) else next(iter(item.items()))


def identifier(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name


def external(path: list[str]) -> str:
    """The public path of an item of another project, whose definition may be in a private module."""
    if path[0] in ("std", "core", "alloc"):
        depth = 3 if path[1] in ("os", "sync") and len(path) > 3 and path[2] in ("fd", "atomic", "mpsc") else 2
        return "::".join(["", "std", *path[1:depth], path[-1]])
    if path[0] == "regex" and "bytes" in path:
        return f"::regex::bytes::{path[-1]}"
    if path[0] == "tokio":
        return "::".join(["", *path[:3 if path[2] in ("mpsc", "watch", "oneshot") else 2], path[-1]])
    if path[0].startswith("serde_core") or path[0] == "serde":
        return "::".join(["", "serde", path[1], path[-1]])
    return {"nix": "::".join(["", *path]), "http": f"::hyper::http::{path[-1]}",
            "proptest": f"::proptest::{path[1]}::{path[-1]}"}.get(path[0], f"::{path[0]}::{path[-1]}")


def unlist_hidden_items(index: Json) -> None:
    """Removes hidden items from their modules, implementations and enums. They stay in the index, because a
    released crate may re-export an item of a hidden module."""
    hidden = {item["id"] for item in index.values() if "#[doc(hidden)]" in json.dumps(item["attrs"])}
    for item in index.values():
        kind, inner = parts(item["inner"])
        if kind in ("module", "impl"):
            inner["items"] = [number for number in inner["items"] if number not in hidden]
        elif kind == "enum" and hidden.intersection(inner["variants"]):
            inner["variants"] = [number for number in inner["variants"] if number not in hidden]
            inner["has_stripped_variants"] = True


class Crate:
    def __init__(self, file: Path, public: dict[tuple[str, ...], str], workspace: set[str]) -> None:
        self.doc = json.loads(file.read_text())
        unlist_hidden_items(self.doc["index"])
        self.name, self.public, self.workspace = file.stem, public, workspace
        self.self_type = ""
        self.exports: list[tuple[str, Crate, Json]] = []
        self.defined = {(*entry["path"], entry["kind"]): number for number, entry in self.doc["paths"].items()}

    def export(self, internal: dict[str, "Crate"]) -> None:
        """Records the public paths of a released crate."""
        self.exports = list(self.walk(internal))
        for path, owner, item in self.exports:
            if item and str(item["id"]) in owner.doc["paths"]:
                self.public.setdefault(tuple(owner.doc["paths"][str(item["id"])]["path"]), path)

    def item(self, number: int | str | None) -> Json:
        return self.doc["index"].get(str(number))

    def resolve(self, number: int | None, internal: dict[str, "Crate"]) -> tuple["Crate", Json]:
        """A re-exported item with its crate. No other module guards the items of an internal crate."""
        entry = self.doc["paths"].get(str(number))
        if self.item(number) is None and entry and (owner := internal.get(entry["path"][0])):
            return owner, owner.item(owner.defined[*entry["path"], entry["kind"]])
        return self, self.item(number)

    def walk(self, internal: dict[str, "Crate"]) -> Iterator[tuple[str, "Crate", Json]]:
        """Every public path, shortest first, with its item unless another released crate defines that."""
        modules = deque([(f"::{self.name}", self, self.item(self.doc["root"]))])
        while modules:
            prefix, crate, module = modules.popleft()
            for item in map(crate.item, module["inner"]["module"]["items"]):
                kind, inner = parts(item["inner"])
                name, owner = item["name"], crate
                if kind == "use":
                    name, (owner, item) = inner["name"], crate.resolve(inner["id"], internal)
                    if inner["is_glob"]:
                        if item and "module" in item["inner"]:
                            modules.appendleft((prefix, owner, item))
                        continue
                if item and "module" in item["inner"]:
                    modules.append((f"{prefix}::{name}", owner, item))
                yield f"{prefix}::{identifier(name)}", owner, item

    def path(self, reference: Json) -> str:
        defined = self.doc["paths"].get(str(reference["id"]), {}).get("path")
        if not defined or (defined[0] in self.workspace and tuple(defined) not in self.public):
            raise Unnameable(reference["path"])
        return (self.public.get(tuple(defined)) or external(defined)) + self.arguments(reference["args"])

    def arguments(self, arguments: Json) -> str:
        kind, inner = parts(arguments or "none")
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}){self.output(inner['output'])}"
        if kind != "angle_bracketed":
            return ""
        listed = [self.type(value) if key == "type" else value if key == "lifetime" else value["expr"]
                  for key, value in map(parts, inner["args"])]
        listed += [f"{c['name']} = {self.type(c['binding']['equality']['type'])}" for c in inner["constraints"]]
        return f"<{', '.join(listed)}>" if listed else ""

    def output(self, output: Json) -> str:
        return f" -> {self.type(output)}" if output else ""

    def bounds(self, bounds: Json) -> str:
        return " + ".join(
            value if key == "outlives" else "?" * (value["modifier"] == "maybe") + self.bound(value)
            for key, value in map(parts, bounds) if key != "use")

    def bound(self, bound: Json) -> str:
        lifetimes = ", ".join(parameter["name"] for parameter in bound["generic_params"])
        return f"for<{lifetimes}> " * bool(lifetimes) + self.path(bound["trait"])

    def type(self, type_: Json) -> str:
        kind, inner = parts(type_)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic":
                return self.self_type if inner == "Self" else inner
            case "primitive":
                return "!" if inner == "never" else inner
            case "tuple":
                return f"({''.join(self.type(element) + ',' for element in inner)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                target = self.type(inner["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                return f"&{inner['lifetime'] + ' ' if inner['lifetime'] else ''}{'mut ' * inner['is_mutable']}{target}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                return "dyn " + " + ".join([*map(self.bound, inner["traits"]), *filter(None, [inner["lifetime"]])])
            case "function_pointer":
                inputs = ", ".join(self.type(type_) for _, type_ in inner["sig"]["inputs"])
                return f"fn({inputs}){self.output(inner['sig']['output'])}"
            case "qualified_path" if inner["trait"]:
                return f"<{self.type(inner['self_type'])} as {self.path(inner['trait'])}>::{inner['name']}"
        raise Unnameable(kind)

    def generics(self, *declared: Json) -> tuple[str, str]:
        """The parameter list and the `where` clause."""
        lifetimes, types, clauses = [], [], []
        for generics in declared:
            for parameter in generics["params"]:
                kind, inner = parts(parameter["kind"])
                if kind == "lifetime":
                    lifetimes.append(parameter["name"])
                elif kind == "const":
                    types.append(f"const {parameter['name']}: {self.type(inner['type'])}")
                elif not inner["is_synthetic"]:
                    types.append(f"{parameter['name']}: {self.bounds(inner['bounds'])}")
            for kind, inner in map(parts, generics["where_predicates"]):
                clauses.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}" if kind == "lifetime_predicate"
                               else f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        listed = ", ".join(lifetimes + types)
        return f"<{listed}>" * bool(listed), f" where {', '.join(clauses)}" * bool(clauses)

    def signature(self, function: Json, *outer: Json) -> tuple[str, str, str]:
        parameters, clause = self.generics(*outer, function["generics"])
        inputs = ", ".join(f"a{n}: {self.type(type_)}" for n, (_, type_) in enumerate(function["sig"]["inputs"]))
        return parameters, inputs, clause

    def call(self, path: str, function: Json, *outer: Json) -> str:
        """A function with the same signature that calls this one."""
        parameters, inputs, clause = self.signature(function, *outer)
        header, signature = function["header"], function["sig"]
        named = [p["name"] for p in function["generics"]["params"]
                 if (kind := parts(p["kind"]))[0] != "lifetime" and not kind[1].get("is_synthetic")]
        arguments = ", ".join(f"a{n}" for n in range(len(signature["inputs"])))
        body = path + f"::<{', '.join(named)}>" * bool(named) + f"({arguments})" + ".await" * header["is_async"]
        output = self.output(signature["output"])
        if "impl " in output:
            output, body = "", f"let _ = {body};"
        elif signature["inputs"] and signature["inputs"][0][0] == "self" and inputs.startswith("a0: &") \
                and not inputs.startswith("a0: &'"):
            # A lifetime that the output omits is that of `self`.
            output = re.sub(r"&(?!')", "&'this ", output).replace("'_", "'this")
            inputs, parameters = inputs.replace("&", "&'this ", 1), f"<'this, {parameters[1:-1]}>"
        qualifiers = "const " * header["is_const"] + "async " * header["is_async"] + "unsafe " * header["is_unsafe"]
        body = f"unsafe {{ {body} }}" if header["is_unsafe"] else body
        return f"{qualifiers}fn f{parameters}({inputs}){output}{clause} {{ {body} }}"

    def fields(self, shape: Json) -> tuple[list[tuple[str, str]], bool]:
        """The public fields of a struct or a variant, and whether there are no others."""
        kind, inner = parts(shape)
        numbers = [] if inner is None else inner if kind == "tuple" else inner["fields"]
        fields = [(identifier(field["name"]), self.type(field["inner"]["struct_field"]))
                  for field in map(self.item, numbers) if field]
        return fields, len(fields) == len(numbers) and not (isinstance(inner, dict) and inner["has_stripped_fields"])

    def data(self, path: str, item: Json) -> str:
        """Builds or reads a struct, or matches an enumeration."""
        kind, inner = parts(item["inner"])
        parameters, clause = self.generics(inner["generics"])
        names = ", ".join(parameter["name"] for parameter in inner["generics"]["params"])
        self.self_type = path + f"<{names}>" * bool(names)
        arms = []
        for variant in [item] if kind == "struct" else map(self.item, inner["variants"]):
            fields, is_whole = self.fields(parts(variant["inner"])[1]["kind"])
            listed = [f"{name}: a{n}" for n, (name, _) in enumerate(fields)]
            listed += [".."] * (not is_whole or "non_exhaustive" in variant["attrs"])
            typed = "".join(f"let _: &{type_} = a{n}; " for n, (_, type_) in enumerate(fields))
            arms.append(f"{path if kind == 'struct' else variant['name']} {{ {', '.join(listed)} }} => {{ {typed}}}")
        if kind == "enum":
            arms += ["_ => {}"] * (inner["has_stripped_variants"] or "non_exhaustive" in item["attrs"])
        imports = f"use {path}::*; " * (kind == "enum")
        return f"fn f{parameters}(it: &{self.self_type}){clause} {{ {imports}match it {{ {' '.join(arms)} }} }}"

    def implementation(self, path: str, trait: Json) -> str:
        """Implements the methods of a trait that have no default, as a user's type would."""
        self.self_type, members = "Self", []
        for item in map(self.item, trait["items"]):
            kind, inner = parts(item["inner"])
            if kind != "function":
                raise Unnameable(f"the associated item {item['name']}")
            if not inner["has_body"]:
                parameters, inputs, clause = self.signature(inner)
                if inner["sig"]["inputs"] and inner["sig"]["inputs"][0][0] == "self":
                    inputs = inputs.replace("a0", "self", 1)
                output = self.output(inner["sig"]["output"])
                body = "async { panic!() }" if output.startswith(" -> impl ::std::future") else "panic!()"
                members.append(f"{'async ' * inner['header']['is_async']}fn {item['name']}{parameters}({inputs})"
                               f"{output}{clause} {{ {body} }}")
        supertraits = [bound["trait_bound"]["trait"] for bound in trait["bounds"] if "trait_bound" in bound]
        targets = [self.type(it["args"]["angle_bracketed"]["args"][0]["type"]) for it in supertraits if it["path"].endswith("Into")]
        conversions = "".join(f" impl From<super::Own> for {it} {{ fn from(_: super::Own) -> Self {{ panic!() }} }}" for it in targets)
        return f"impl {path} for super::Own {{ {' '.join(members)} }}{conversions}"

    def members(self, inner: Json) -> Iterator[Any]:
        """Uses of the methods, constants and traits of a type, each as a function that renders it."""
        traits = []
        for block in (self.item(number)["inner"]["impl"] for number in inner["impls"]):
            if block["trait"] is None:
                for item in map(self.item, block["items"]):
                    yield lambda item=item, block=block: self.member(item, block)
            elif (
                not (block["blanket_impl"] or block["is_negative"] or inner["generics"]["params"])
                and block["trait"]["path"].split("::")[-1] in TRAITS
            ):
                traits.append(self.path(block["trait"]))
                owner = block["for"]
        if traits:
            bounds = " + ".join(sorted(traits))
            yield lambda: f"fn is<T: {bounds}>() {{}} fn f() {{ is::<{self.type(owner)}>() }}"

    def member(self, item: Json, block: Json) -> str:
        self.self_type = self.type(block["for"])
        kind, inner = parts(item["inner"])
        path = f"<{self.self_type}>::{identifier(item['name'])}"
        if kind == "function":
            return self.call(path, inner, block["generics"])
        return f"const _: {self.type(inner['type'])} = {path};"

    def method(self, trait: str, item: Json) -> str:
        self.self_type = "super::Own"
        return self.call(f"<super::Own as {trait}>::{item['name']}", item["inner"]["function"])

    def uses(self, path: str, item: Json) -> Iterator[Any]:
        kind, inner = parts(item["inner"])
        if kind == "function":
            yield lambda: self.call(path, inner)
        elif kind == "constant":
            yield lambda: f"const _: {self.type(inner['type'])} = {path};"
        elif kind in ("struct", "enum"):
            yield lambda: self.data(path, item)
            yield from self.members(inner)
        elif kind == "trait":
            blocks = [self.item(number)["inner"]["impl"] for number in inner["implementations"]]
            if not any("generic" in block["for"] for block in blocks):
                yield lambda: self.implementation(path, inner)
            members = [self.item(number) for number in inner["items"]]
            if all("function" in member["inner"] for member in members):
                yield from (lambda member=member: self.method(path, member) for member in members)

    def lines(self) -> Iterator[str]:
        seen = set()
        for path, owner, item in self.exports:
            yield f"use {path} as _;"
            if item is None or (owner.name, item["id"]) in seen:
                continue
            seen.add((owner.name, item["id"]))
            for render in owner.uses(path, item):
                try:
                    yield f"const _: () = {{ {render()} }};"
                except Unnameable as error:
                    print(f"{path}: one use is left out because of {error}", file=sys.stderr)


def main() -> None:
    release, files = sys.argv[1], sorted(Path(sys.argv[2]).glob("*.json"))
    if not files:
        sys.exit(f"{sys.argv[2]} has no JSON files of rustdoc; see docs/internals/releases.md")
    public: dict[tuple[str, ...], str] = {}
    listed = Path(__file__).with_name("main.rs").read_text().partition("const UNRELEASED")[2].partition("];")[0]
    everything = [Crate(file, public, {file.stem for file in files}) for file in files]
    internal = {crate.name: crate for crate in everything if f'"{crate.name}"' in listed}
    crates = [crate for crate in everything if crate.name not in internal]
    for crate in crates:
        crate.export(internal)
    lines = [f"//! Uses the Rust API of release {release}. `api.py` wrote it. Never edit it to follow a change:",
             "//! if it no longer compiles, the change breaks users.",
             '#![allow(warnings, clippy::all, clippy::undocumented_unsafe_blocks, reason = "generated")]',
             "\n/// A user's type, which implements every trait.\n#[derive(Clone, Debug)]\nstruct Own;"]
    for crate in crates:
        lines += [f"\nmod of_{crate.name} {{", *crate.lines(), "}"]
    # The file is written last, so that an error cannot leave a shorter one that still compiles.
    Path(__file__).with_name("uses.rs").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
