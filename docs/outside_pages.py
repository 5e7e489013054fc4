"""An mdBook preprocessor for the pages and links that lie outside docs/.

Links are written for the plain files, and some lead out of this folder. A page that SUMMARY.md lists, such as ../ARCHITECTURE.md,
goes into the book's folder `repository/`, and the links follow it. A link to any other file becomes that file's path.
"""

import json
import posixpath
import re
import sys

LINK = re.compile(r"(!?)\[([^\[\]]*)\]\(([^)#:\s]+)(#[^)\s]*)?\)")


def chapters(items):
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def in_repository(path):
    """Converts a path that is relative to docs/."""
    return posixpath.normpath(posixpath.join("docs", path))


def in_book(path):
    """Converts a path that is relative to the repository."""
    return path.removeprefix("docs/") if path.startswith("docs/") else f"repository/{path}"


def relocate(chapter, pages):
    source = in_repository(chapter["path"])
    chapter["path"] = in_book(source)

    def rewrite(link):
        image, text, path, anchor = link.groups("")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source), path))
        if target not in pages and not target.startswith("docs/"):
            return f"{text} (`{target}`)"
        return f"{image}[{text}]({posixpath.relpath(in_book(target), posixpath.dirname(chapter['path']) or '.')}{anchor})"

    chapter["content"] = LINK.sub(rewrite, chapter["content"])


if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    _, book = json.load(sys.stdin)
    pages = {in_repository(chapter["path"]) for chapter in chapters(book["items"])}
    for chapter in chapters(book["items"]):
        relocate(chapter, pages)
    json.dump(book, sys.stdout)
