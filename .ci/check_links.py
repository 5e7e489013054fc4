"""Usage: check_links.py BOOK

Checks the links and anchors of every Markdown file in the repository, and of the HTML pages in the folder BOOK. Also checks that
SUMMARY.md lists every page, and that the pages which code and messages name exist. Links to other sites are not followed.
"""

import functools
import html
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit


def git(*arguments):
    return subprocess.run(["git", *arguments], check=True, capture_output=True, text=True).stdout.splitlines()


def prose(page):
    """The text of a Markdown file without its code blocks."""
    return re.sub(r"(?ms)^ *```.*?^ *```$", "", page.read_text())


@functools.cache
def anchors(page):
    if page.suffix == ".html":
        return set(re.findall(r'\bid="([^"]*)"', page.read_text()))
    found = set()
    for heading in re.findall(r"(?m)^#+ (.*)$", prose(page)):
        slug = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
        anchor, repeats = slug, 0
        while anchor in found:
            repeats += 1
            anchor = f"{slug}-{repeats}"
        found.add(anchor)
    return found


def links(page):
    if page.suffix == ".html":
        return [html.unescape(link) for link in re.findall(r'<(?:a|img)\b[^>]*?\b(?:href|src)="([^"]*)"', page.read_text())]
    return re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page)))


def broken_links(page, root):
    for link in links(page):
        url = urlsplit(link)
        if url.scheme or url.netloc:
            continue
        target = (page.parent / unquote(url.path) if url.path else page).resolve()
        if not target.exists() or not target.is_relative_to(root.resolve()):
            yield f"{page}: {link}: no such file"
        elif url.fragment and target.suffix in (".md", ".html") and unquote(url.fragment) not in anchors(target):
            yield f"{page}: {link}: no such anchor"


def problems(book):
    pages = [Path(name) for name in git("ls-files", "--cached", "--others", "--exclude-standard", "*.md")]
    for page in pages:
        yield from broken_links(page, Path())

    summary = Path("docs/SUMMARY.md")
    listed = {summary, *(summary.parent / link for link in links(summary))}
    yield from (f"{summary} does not list {page}" for page in pages if page.parts[0] == "docs" and page not in listed)

    for mention in git("grep", "-I", "--only-matching", "--extended-regexp", r"docs/[a-z/-]+\.md", "--", ":!*/fixtures/*"):
        source, _, name = mention.rpartition(":")
        if not Path(name).exists():
            yield f"{source}: {name}: no such file"

    if not any(book.glob("searchindex*")):
        yield f"{book} has no search index"
    for page in sorted(book.rglob("*.html")):
        yield from broken_links(page, book)


if __name__ == "__main__":
    found = list(problems(Path(sys.argv[1])))
    print("\n".join(found) or "No link is broken.")
    sys.exit(bool(found))
