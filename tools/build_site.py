#!/usr/bin/env python3
"""Builds the manual as a static site with search, and checks the site's links. Needs mdBook.

    tools/build_site.py [DIRECTORY]     # by default target/site

The site has the manual and every file of the repository that the manual links to, at the same paths.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parent.parent
PUBLISHED = Path("results/published")
# Marks a directory that this script wrote, and may therefore replace.
MARKER = ".schism-site"
LINK = re.compile(r"\]\(([\w./-]+)(#[\w-]*)?\)")
# The default preprocessors would rename README.md, and expand `{{...}}` in the examples of templates.
CONFIG = """
[book]
title = "The schism manual"
[build]
use-default-preprocessors = false
create-missing = false
[output.html]
no-section-label = true
smart-punctuation = false
additional-css = ["wide.css"]
fold.enable = true
print.enable = false
"""
STYLE = ":root { --content-max-width: 900px; } table { margin: 0; } table td { padding: 3px 10px; }\n"


def tracked(path: Path) -> list[Path]:
    listed = subprocess.check_output(["git", "ls-files", "--", str(path)], cwd=ROOT, text=True)
    return [Path(name) for name in listed.splitlines()]


class Sources:
    """Copies pages into a directory, with the files that they link to."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.titles: dict[Path, str] = {}

    def write(self, path: Path, content: bytes) -> None:
        (self.directory / path).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / path).write_bytes(content)

    def add_page(self, page: Path, text: str) -> None:
        if page in self.titles:
            return
        heading = re.search(r"^# (.*)", text, re.MULTILINE)
        self.titles[page] = heading[1] if heading else str(page)
        text = LINK.sub(lambda link: f"]({self.add_target(page, link[1])}{link[2] or ''})", text)
        self.write(page, text.encode())

    def add_target(self, page: Path, link: str) -> str:
        """Adds what a link leads to, and returns the link as the site needs it."""
        target = Path(os.path.normpath(page.parent / link))
        if target.is_relative_to(PUBLISHED):
            for file in tracked(Path(*target.parts[:3])):
                self.write(file, (ROOT / file).read_bytes())
            return f"{link}/index.html" if (ROOT / target).is_dir() else re.sub(r"(report|summary)\.md", "index.html", link)
        if (ROOT / target).is_dir():
            readme = target / "README.md"
            names = (file.relative_to(target) for file in tracked(target))
            listing = f"# {target}\n\n" + "".join(f"- [{name}]({name})\n" for name in names)
            self.add_page(readme, (ROOT / readme).read_text() if (ROOT / readme).exists() else listing)
            return f"{link.rstrip('/')}/README.md"
        if target.suffix == ".md":
            self.add_page(target, (ROOT / target).read_text())
        else:
            self.write(target, (ROOT / target).read_bytes())
        return link


def summary(titles: dict[Path, str]) -> Iterator[str]:
    """The lines of the table of contents, which follows the manual's index."""
    left = dict(titles)

    def entry(page: Path, bullet: str = "- ") -> str:
        return f"{bullet}[{left.pop(page)}]({page})"

    def with_children(page: Path, directory: str) -> list[str]:
        first = entry(page)
        return [first, *(entry(child, "  - ") for child in sorted(left) if child.is_relative_to(directory))]

    yield from (entry(Path("README.md"), ""), entry(Path("docs/README.md"), ""))
    for heading, name in re.findall(r"^## (.*)|^\| \[.*?\]\((.*?)\)", (ROOT / "docs/README.md").read_text(), re.MULTILINE):
        yield from [f"\n# {heading}\n"] if heading else with_children(Path("docs", name), f"docs/{name.removesuffix('.md')}")
    yield "\n# Project\n"
    yield from with_children(Path("findings/README.md"), "findings")
    yield from with_children(Path("examples/README.md"), "examples")
    yield from (entry(page) for page in sorted(left) if len(page.parts) == 1)
    yield "- [Other files]()"
    yield from (entry(page, "  - ") for page in sorted(left))


class Page(HTMLParser):
    """The anchors and links of an HTML file."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if name == "id" and value)
        self.links += (value for name, value in attrs if name in ("href", "src") and value and tag != "base")


def broken_links(site: Path) -> Iterator[str]:
    pages = {path: Page(path) for path in site.rglob("*.html")}
    for path, page in pages.items():
        for link in page.links:
            url = urlsplit(link)
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            has_anchor = not url.fragment or target not in pages or unquote(url.fragment) in pages[target].anchors
            if not url.scheme and not (target.is_file() and has_anchor):
                yield f"{path.relative_to(site)}: {link}"


def build(site: Path) -> None:
    with tempfile.TemporaryDirectory() as book:
        sources = Sources(Path(book, "src"))
        sources.add_target(Path("README.md"), "README.md")
        sources.write(Path("SUMMARY.md"), "\n".join(summary(sources.titles)).encode())
        Path(book, "book.toml").write_text(CONFIG)
        Path(book, "wide.css").write_text(STYLE)
        built = subprocess.run(["mdbook", "build", book, "--dest-dir", site], stderr=subprocess.PIPE, text=True, check=False)
    (site / MARKER).touch()
    # A warning about an unclosed tag means that text such as `<name>` is missing from a page.
    if built.returncode or "HTML tag" in built.stderr:
        sys.exit(built.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description="Build the manual as a static site, and check its links.")
    parser.add_argument("directory", nargs="?", type=Path, default=ROOT / "target/site")
    site = parser.parse_args().directory.resolve()
    if not shutil.which("mdbook"):
        sys.exit("mdbook is not on the PATH: install it, for example with `cargo install mdbook`")
    if site.exists() and not (site / MARKER).exists() and (site.is_file() or any(site.iterdir())):
        sys.exit(f"{site} is not a site that this script wrote, and mdBook would empty it: name a new directory")
    site.mkdir(parents=True, exist_ok=True)
    build(site)
    if broken := list(broken_links(site)):
        sys.exit("\n".join(["broken links:", *broken]))
    print(site / "index.html")


if __name__ == "__main__":
    main()
