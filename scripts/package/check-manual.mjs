// Reads the manual of an installed package for the tests. It shares no code with manual.mjs, and uses another parser.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { requireTool } from "./project.mjs";

const parser = requireTool("markdown-it")({ html: true });
const Slugger = requireTool("github-slugger").default;

/** Returns the sorted paths of the files below `directory`, without its dependencies. */
export function filesIn(directory) {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)).replaceAll(sep, "/"))
    .filter((path) => !path.startsWith("node_modules/"))
    .sort();
}

export function pagesIn(directory) {
  return filesIn(directory).filter((path) => path.endsWith(".md"));
}

/** Returns the targets of a page's links and images, also of those in HTML. */
export function linksOf(directory, page) {
  return blocksOf(directory, page)
    .flatMap((block) => block.children ?? [block])
    .flatMap((token) => {
      if (!token.type.startsWith("html_")) return token.attrGet("href") ?? token.attrGet("src") ?? [];
      const html = token.content.replace(/<!--.*?-->/gs, "");
      return Array.from(html.matchAll(/\b(?:href|src)="(.*?)"/g), ([, url]) => url);
    });
}

export function codeBlocksOf(directory, page) {
  return blocksOf(directory, page)
    .filter(({ type }) => type === "fence" || type === "code_block")
    .map(({ content }) => content);
}

/** Returns `page: link` for each link whose file or anchor is not in `directory`. */
export function deadLinks(directory) {
  const anchors = new Map(pagesIn(directory).map((page) => [join(page), anchorsOf(directory, page)]));
  return pagesIn(directory).flatMap((page) => {
    const isDead = (link) => {
      const [file, anchor] = link.split("#").map(decodeURIComponent);
      const target = file === "" ? join(page) : join(dirname(page), file);
      if (target.startsWith("..") || !existsSync(join(directory, target))) return true;
      return anchor !== undefined && anchors.get(target)?.has(anchor) === false;
    };
    const links = linksOf(directory, page).filter((link) => !URL.canParse(link));
    return links.filter(isDead).map((link) => `${page}: ${link}`);
  });
}

/** The simulator's checkers cite their origin for contributors, in a field that is never printed. */
const CITATION = /\bsource(:| =) "[^"]*"/g;

/** Returns the pages that the package's programs and alert rules name. */
export function namedPages(directory) {
  const programs = filesIn(directory).filter((path) => /^(bin|deploy|examples)\/|^dist\/.*\.(c?js|json)$/.test(path));
  const named = programs
    .filter((path) => !path.endsWith(".md"))
    .map((path) => readFileSync(join(directory, path), "utf8").replace(CITATION, ""))
    .flatMap((text) => text.match(/\bdocs\/[\w./-]+\.md\b/g) ?? []);
  return [...new Set(named)];
}

function anchorsOf(directory, page) {
  const slugger = new Slugger();
  const headings = blocksOf(directory, page).filter((_, at, blocks) => blocks[at - 1]?.type === "heading_open");
  return new Set(headings.map(({ children }) => slugger.slug(children.map(({ content }) => content).join(""))));
}

function blocksOf(directory, page) {
  return parser.parse(readFileSync(join(directory, page), "utf8"), {});
}
