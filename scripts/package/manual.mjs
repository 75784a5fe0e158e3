// Turns the checkout's manual into the package's: links that would lead nowhere become plain paths, and llms.txt lists
// the pages.
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join, posix, sep } from "node:path";
import { packedBy } from "./packed-files.mjs";
import { requireTool } from "./project.mjs";

const { fromMarkdown } = requireTool("mdast-util-from-markdown");

const SECTION_BY_FOLDER = {
  ".": "Overview",
  docs: "Index",
  "docs/start": "Getting started",
  "docs/postgres": "PostgreSQL",
};

/**
 * Rewrites the pages in `directory`, and adds llms.txt.
 * @param {string} directory a disposable copy of the checkout or of the package
 */
export function rewriteManual(directory) {
  const { files, version, description } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  const isPacked = packedBy(files);
  const pages = new Map();
  const paths = globSync("**/*.md", { cwd: directory, exclude: ["**/node_modules"] });
  for (const page of paths.map((path) => path.replaceAll(sep, "/")).filter(isPacked)) {
    pages.set(page, withPlainPaths(readFileSync(join(directory, page), "utf8"), page, isPacked));
    writeFileSync(join(directory, page), pages.get(page));
  }
  const introduction = [
    `# Quorate ${version}`,
    `> ${description}`,
    "Start with README.md. The links below are relative to this file. Where a page gives a path that is not in the package, it refers to Quorate's repository.",
  ];
  writeFileSync(join(directory, "llms.txt"), `${[...introduction, ...sectionsOf(pages)].join("\n\n")}\n`);
}

/**
 * Replaces each link or image whose target is not in the package with its label and the target's path in the
 * repository. All other text stays as it is.
 * @param {string} page the page's path in the repository
 * @param {(path: string) => boolean} isPacked
 */
export function withPlainPaths(text, page, isPacked) {
  /** Returns the source between two offsets, in which `nodes` are rewritten. */
  const rewriteAll = (nodes, start, end) => {
    let [result, offset] = ["", start];
    for (const node of nodes) {
      result += text.slice(offset, node.position.start.offset) + rewrite(node);
      offset = node.position.end.offset;
    }
    return result + text.slice(offset, end);
  };
  const rewrite = (node) => {
    const { type, url, children = [], position } = node;
    const target = type === "link" || type === "image" ? targetOf(url, page) : undefined;
    if (target === undefined || isPacked(target.path))
      return rewriteAll(children, position.start.offset, position.end.offset);
    const path = `\`${target.path}${target.anchor}\``;
    if (["", url, target.path, `${target.path}/`].includes(textOf(node))) return path;
    const label =
      node.alt ?? rewriteAll(children, children[0].position.start.offset, children.at(-1).position.end.offset);
    return `${label} (${path})`;
  };
  return rewriteAll(fromMarkdown(text).children, 0, text.length);
}

/** Returns undefined for a link to another site, or within the page. */
function targetOf(url, page) {
  if (/^([a-z][a-z\d+.-]*:|\/\/|#)/i.test(url)) return undefined;
  const [, file, anchor] = /^([^#]*)(.*)$/.exec(url);
  return { path: posix.join(posix.dirname(page), decodeURIComponent(file)).replace(/\/$/, ""), anchor };
}

/**
 * Returns a Markdown section for each folder, with a line for each page.
 * @param {Map<string, string>} pages the text of each page, by its path
 */
function sectionsOf(pages) {
  const byFolder = Map.groupBy([...pages.keys()].sort(), (page) => posix.dirname(page));
  return Array.from(byFolder.keys(), String)
    .sort()
    .map((folder) => {
      const title = SECTION_BY_FOLDER[folder] ?? posix.basename(folder).replace(/^./, (first) => first.toUpperCase());
      const lines = byFolder.get(folder).map((page) => lineOf(page, pages.get(page)));
      return `## ${title}\n\n${lines.join("\n")}`;
    });
}

/** Describes a page by its first sentence, or by its headings if it has no introduction. */
function lineOf(page, text) {
  const [title, ...blocks] = fromMarkdown(text).children.filter(({ type }) => type !== "html");
  if (title?.type !== "heading") throw new Error(`${page} has no title for llms.txt: begin it with a heading`);
  // Without GitHub's extensions, the parser takes a table for a paragraph.
  const opening = blocks[0]?.type === "paragraph" ? textOf(blocks[0], "`") : "";
  const [sentence] = /^[^|].*?[.?](?= [^a-z]|$)/.exec(opening) ?? [];
  const headings = blocks.filter(({ depth }) => depth === 2).map((heading) => textOf(heading, "`"));
  const summary = sentence ?? (headings.join("; ") || opening.replace(/^\|.*|:$/, ""));
  return `- [${textOf(title, "`")}](${encodeURI(page)})${summary === "" ? "" : `: ${summary}`}`;
}

/** Returns a node's text on one line, without markup except for `quote` around code. */
function textOf(node, quote = "") {
  const text = node.value ?? node.alt ?? node.children?.map((child) => textOf(child, quote)).join("") ?? " ";
  return (node.type === "inlineCode" ? quote + text + quote : text).replace(/\s+/g, " ");
}
