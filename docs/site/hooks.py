"""Makes a site of the repository's Markdown files, which are written to be read on GitHub.

Each file has the same path in the site as in the repository, so links between pages stay as they are. A
source file or a folder that a page links to gets a page of its own, outside the navigation and the search.
"""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.plugins import CombinedEvent, event_priority
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
CONTENTS = ROOT / "docs/README.md"
PATTERNS = ["*.md", "tests/README.md"]
PATTERNS += [f"{folder}/**/*.md" for folder in ("benches", "boards", "cross", "docs", "examples")]
PAGES = sorted(path for pattern in PATTERNS for path in ROOT.glob(pattern))
PICTURES = {".png", ".svg"}
# The text, the path and the anchor of a link to another file of the repository.
LINK = re.compile(r"\[([^\]]*)\]\(([^):#\s]+)(#[^)]*)?\)")
# The weight of a page in the search, by the start of its path. Other pages have the weight 1.
WEIGHTS = {
    "docs/guide/": 2,
    "docs/reference/": 2,
    "docs/internals/": 0.02,
    "tests/": 0.02,
    "CHANGELOG": 0.02,
    "CONTRIBUTING": 0.02,
}


def on_config(config: MkDocsConfig) -> None:
    """Makes a tab of each section of docs/README.md."""
    listed = {ROOT / "README.md", CONTENTS}
    config.nav = [{"Home": [{"FogFun": "README.md"}, {"All pages": name_of(CONTENTS)}]}]
    for section in CONTENTS.read_text().split("\n## ")[1:]:
        title, *lines = section.splitlines()
        config.nav.append({title: list(entries_of_section(lines, listed))})
    if missing := [name_of(page) for page in PAGES if page not in listed]:
        raise PluginError(f"the navigation lacks {', '.join(missing)}: add a link to {name_of(CONTENTS)}")
    # The page for a wrong address would need to know where the site is published.
    config.theme.static_templates.clear()


def entries_of_section(lines: list[str], listed: set[Path]) -> Iterator[dict[str, Any]]:
    """In a table whose first column is `topic`, each row becomes a group."""
    has_topics = any(line.startswith("| topic |") for line in lines)
    for line in lines:
        entries = []
        for text, path, _ in LINK.findall(line):
            if entry := entry_of((CONTENTS.parent / path).resolve(), listed):
                entries.append({text.replace("`", ""): entry})
        if has_topics and line.startswith("|") and len(entries) > 1:
            topic = line.split("|")[1].strip().replace("`", "")
            yield {topic[0].upper() + topic[1:]: entries}
        else:
            yield from entries


def entry_of(target: Path, listed: set[Path]) -> str | list[str]:
    """A link to a folder, or to its README.md, stands for all pages in that folder."""
    pages = [target]
    if target.is_dir() or target.name == "README.md":
        folder = target if target.is_dir() else target.parent
        pages += [page for page in PAGES if page != target and page.is_relative_to(folder)]
    if target in listed:
        return []
    pages = [page for page in pages if page in PAGES and page not in listed]
    listed.update(pages)
    return name_of(target) if pages == [target] else [name_of(page) for page in pages]


def on_files(files: Files, config: MkDocsConfig) -> None:
    for page in PAGES:
        files.append(File.generated(config, name_of(page), abs_src_path=str(page)))
    for page in PAGES:
        for _, path, _ in LINK.findall(page.read_text()):
            add_target((page.parent / path).resolve(), files, config)
    # A browser starts no worker from a file, so search.js starts it from this text.
    (worker,) = (file for file in files if re.search(r"workers/search.*\.js$", file.src_uri))
    script = f"const searchWorker = {json.dumps(worker.content_string)};"
    files.append(File.generated(config, "search/worker.js", content=script))


def add_target(target: Path, files: Files, config: MkDocsConfig) -> None:
    """Adds what a link leads to. MkDocs reports a target that does not exist."""
    if not target.exists() or files.get_file_from_path(name_of(shown_as(target))):
        return
    if target.suffix in PICTURES:
        files.append(File.generated(config, name_of(target), abs_src_path=str(target)))
        return
    if target.is_dir():
        children = sorted(target.glob("[!._]*"))
        for child in children:
            add_target(child, files, config)
        body = "".join(f"- [{child.name}]({child.name})\n" for child in children)
    else:
        body = f"`````{target.suffix.removeprefix('.')}\n{target.read_text()}\n`````"
    text = f"---\nsearch: {{exclude: true}}\n---\n# `{name_of(target)}`\n\n{body}"
    name = name_of(shown_as(target))
    files.append(File.generated(config, name, content=text, inclusion=InclusionLevel.NOT_IN_NAV))


def shown_as(target: Path) -> Path:
    """Returns the site's file for a file or folder of the repository."""
    if target.is_dir():
        return target / "README.md"
    if target.suffix in {".md", *PICTURES}:
        return target
    return target.with_name(f"{target.name}.md")


def name_of(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    name = page.file.src_uri
    folder = (ROOT / name).parent
    weight = next((weight for start, weight in WEIGHTS.items() if name.startswith(start)), 1)
    page.meta.setdefault("search", {"boost": weight})

    def relink(link: re.Match[str]) -> str:
        text, path, anchor = link.groups("")
        if (folder / path).exists():
            path = os.path.relpath(shown_as(folder / path), folder)
        return f"[{text}]({path}{anchor})"

    # The odd parts are blocks of code.
    parts = re.split(r"(?ms)(^`````.*^`````$|^```.*?^```$)", markdown)
    parts[::2] = [indent_lists(LINK.sub(relink, prose)) for prose in parts[::2]]
    parts[1::2] = [re.sub(r"^```rust,.*", "```rust", block) for block in parts[1::2]]
    return "".join(parts)


def indent_lists(prose: str) -> str:
    """Python's Markdown nests a list only at four blanks, and needs an empty line before an outer one."""
    prose = re.sub(r"(?m)^ {2,3}(?=\S)", "    ", prose)
    return re.sub(r"(?m)(\n\n(?:(?![-|] |\d+\. )\S.*\n)+)(?=- |1\. )", r"\1\n", prose)


def on_page_content(html: str, **_: object) -> str:
    """GitHub needs a backslash before a `|` in a table, even in code."""
    return re.sub(r"(?s)<table>.*?</table>", lambda table: table[0].replace("\\|", "|"), html)


@event_priority(50)
def index_rows_as_paragraphs(_context: object, /, page: Page, **_: object) -> None:
    """The search shows the paragraphs that match. It would take a whole table for one paragraph."""
    page.meta["shown"] = page.content
    page.content = re.sub(r"<(/?)tr>", r"<\1p>", page.meta["shown"]).replace("</td>\n<td>", " · ")


@event_priority(-50)
def restore_rows(_context: object, /, page: Page, **_: object) -> None:
    page.content = page.meta["shown"]


# The search reads each page between these two.
on_page_context = CombinedEvent(index_rows_as_paragraphs, restore_rows)


def on_post_build(config: MkDocsConfig) -> None:
    """A page that is read from a file cannot fetch the search index, so the theme loads it as a script."""
    index = Path(config.site_dir, "search/search_index.json")
    index.with_suffix(".js").write_text(f"var __index = {index.read_text()};")
