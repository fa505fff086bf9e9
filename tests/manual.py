#!/usr/bin/env python3
"""Checks the links of all Markdown pages, and the README's figures against their sources."""

import re
import subprocess
import tomllib
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# Parts of generated pages, and what earlier releases stored.
SKIPPED = [":!*/guide.md", ":!*/template.md", ":!tests/released"]


def anchors(page):
    text = page.read_text()
    headings = re.findall(r"^#+ (.*)", text, re.M)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in headings} | {*re.findall(r'id="(.*?)"', text)}


class Manual(unittest.TestCase):
    def test_links_lead_somewhere(self):
        pages = subprocess.check_output(["git", "ls-files", "*.md", *SKIPPED], cwd=ROOT, text=True).splitlines()
        self.assertIn("docs/README.md", pages)
        broken = []
        for name in pages:
            for path, anchor in re.findall(r"\]\(<?([\w./-]*)(?:#([\w-]+))?>?\)", (ROOT / name).read_text()):
                target = (ROOT / name).parent / path if path else ROOT / name
                if not target.exists() or anchor and anchor not in anchors(target):
                    broken.append(f"{name}: {path}#{anchor}")
        self.assertFalse(broken)

    def test_the_readme_has_the_figures_of_its_sources(self):
        """`track.py page --check` compares those of the track record."""
        readme = " ".join((ROOT / "README.md").read_text().split())
        manifest, first = (tomllib.loads((ROOT / name).read_text()) for name in ("Cargo.toml", "suites/first.toml"))
        for figure in (
            re.search(r"\d+ runs of \d+ systems", (ROOT / "results/published/fenced/report.md").read_text())[0],
            f"Rust {manifest['workspace']['package']['rust-version']}",
            f"{len(first['cell'])} *cells*",
        ):
            self.assertTrue(figure in readme, f"README.md lacks: {figure}")


if __name__ == "__main__":
    unittest.main()
