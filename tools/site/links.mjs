// Checks the built site, without using the network.
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Parser } from "htmlparser2";

/** A placeholder for resolving relative URLs. */
const ORIGIN = "http://site.invalid";

/**
 * Finds dead links, anchors, images, scripts and stylesheets, and resources that a page would load from another host.
 * Links to other hosts are not checked.
 *
 * @returns {{ problems: string[], pages: number, links: number }}
 */
export function checkLinks(directory) {
  const files = new Set(globSync("**/*.*", { cwd: directory }).map((file) => file.replaceAll("\\", "/")));
  const pages = new Map();
  for (const file of files) {
    if (file.endsWith(".html")) pages.set(file, scan(readFileSync(join(directory, file), "utf8")));
  }

  function problemWith(page, reference, isResource) {
    const url = URL.parse(reference, `${ORIGIN}/${page}`);
    if (url === null) return "is not a valid URL";
    if (url.origin !== ORIGIN) return isResource && url.protocol !== "data:" ? "loads from another host" : undefined;
    const file = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html").slice(1);
    if (!files.has(file)) return "does not exist";
    if (url.hash === "" || !pages.has(file)) return undefined;
    return pages.get(file).anchors.has(decodeURIComponent(url.hash.slice(1))) ? undefined : "has no such anchor";
  }

  const problems = [];
  let count = 0;
  for (const [page, { links, resources }] of pages) {
    for (const reference of links.union(resources)) {
      count++;
      const problem = problemWith(page, reference, resources.has(reference));
      if (problem !== undefined) problems.push(`${page}: ${reference} ${problem}`);
    }
  }
  if (pages.size === 0) problems.push(`there are no pages in ${directory}`);
  return { problems: problems.sort(), pages: pages.size, links: count };
}

function scan(html) {
  const page = { anchors: new Set(), links: new Set(), resources: new Set() };
  new Parser({
    onopentag(tag, { id, name, href, src }) {
      if (id !== undefined) page.anchors.add(id);
      if (tag === "a" && name !== undefined) page.anchors.add(name);
      if (href !== undefined) (tag === "a" ? page.links : page.resources).add(href);
      if (src !== undefined) page.resources.add(src);
    },
  }).end(html);
  return page;
}
