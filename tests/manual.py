#!/usr/bin/env python3
"""Checks the links of all Markdown pages, the manual's vocabulary, and the README's figures against their sources."""

import re
import subprocess
import tomllib
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# Parts of generated pages, and what earlier releases stored.
SKIPPED = [":!*/guide.md", ":!*/template.md", ":!tests/released"]
# A test is a "cell", and its execution a "run". Released names of files and fields stay, and so does the
# "case" of ordinary English.
OTHER_TERMS = re.compile(r"(?<![\w-])(?:trial|case)s?\b", re.IGNORECASE)
ALLOWED = re.compile(
    r"trials\.jsonl|/trial-\d|`(?:trial|case)s?`|\bcase-(?:in)?sensitive"
    r"|\b(?:special|upper|lower|other|worst|best|that|this|these|following|which|either|both|any|in) cases?\b"
    r"|\b(?:two|three)(?: more)? cases\b|\bcase in which|\b(?:is|also|including) the case\b",
    re.IGNORECASE,
)


def other_terms(text):
    """Each other name for a cell or a run, with the words around it."""
    text = ALLOWED.sub("", " ".join(text.split()))
    return [text[max(found.start() - 30, 0) : found.end() + 30] for found in OTHER_TERMS.finditer(text)]


def anchors(page):
    text = page.read_text()
    headings = re.findall(r"^#+ (.*)", text, re.MULTILINE)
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

    def test_other_terms_are_told_from_ordinary_english(self):
        for text in ("Trials finish.", "a *trial*", "one test\ncase", "A case is not reached", "in 4 cases", "case: alone"):
            self.assertTrue(other_terms(text), text)
        self.assertFalse(other_terms("In that\ncase, read `trials.jsonl`, runs/trial-1-x or the field `cases`."))

    def test_the_manual_says_cell_and_run(self):
        names = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "findings/README.md", "tools/track-record/template.md"]
        pages = [*ROOT.glob("docs/**/*.md"), *(ROOT / name for name in names)]
        found = [f"{page.relative_to(ROOT)}: {words}" for page in pages for words in other_terms(page.read_text())]
        self.assertFalse(found, "write cell for a test, and run for one execution")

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

    def test_the_claims_about_findings_follow_from_their_table(self):
        page = (ROOT / "findings/README.md").read_text()
        row = r"^\|.*\]\(([\w-]+)/([\w-]+)/report.md\) \| (new bug|known bug|arguable|documented|misuse) \| (.+?) \|"
        drafts = [path.parts[-3:-1] for path in ROOT.glob("findings/*/*/report.md")]
        self.assertCountEqual([found[:2] for found in re.findall(row, page, re.MULTILINE)], drafts)
        rows = re.findall(row, page.split("## In lock")[1], re.MULTILINE)
        bugs = [library.replace("etcd-election", "etcd-mutex") for library, _, kind, _ in rows if kind.endswith("bug")]
        new = sum(kind == "new bug" for _, _, kind, _ in rows)
        searched = sum(origin.startswith(("`sweep`", "`explore`")) for *_, origin in rows)
        claims = [
            f"{len(bugs)} bugs in {len(set(bugs))} lock libraries",
            f"{new} of them with no earlier report",
            f"{len(rows) - len(bugs)} weaknesses",
            f"first showed {searched} of these {len(rows)} findings",
        ]
        for name, stated in (("README.md", claims[:1]), ("findings/README.md", claims)):
            text = " ".join((ROOT / name).read_text().split())
            for claim in stated:
                self.assertTrue(re.search(rf"\b{claim}", text), f"{name} lacks: {claim}")


if __name__ == "__main__":
    unittest.main()
