// Writes the source listings that the API reference links to. The project has no public repository to link to instead.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** TypeDoc's template for a source link. Every page with such a link is one directory below the reference's root. */
export const SOURCE_LINK = "../source/{path}.html#L{line}";

const STYLE = `
:root { color-scheme: light dark; }
body { margin: 0; font: 13px/1.5 ui-monospace, monospace; }
header { position: fixed; inset: 0 0 auto; padding: 10px 16px; background: Canvas; border-bottom: 1px solid #8886; }
pre { margin: 56px 16px; font: inherit; counter-reset: line; }
pre > span { scroll-margin-top: 30vh; }
pre > span::before { counter-increment: line; content: counter(line); display: inline-block; width: 4ch; margin-right: 2ch; text-align: right; color: #888; }
pre > span:target { background: #fc04; }`;

/** Writes a page with line anchors for each file that declares one of the project's symbols. */
export function writeSources(project, directory) {
  const sources = Object.values(project.reflections).flatMap((reflection) => reflection.sources ?? []);
  const files = new Map(sources.map(({ fileName, fullFileName }) => [fileName, fullFileName]));
  for (const [name, file] of files) {
    const page = join(directory, "source", `${name}.html`);
    mkdirSync(dirname(page), { recursive: true });
    writeFileSync(page, listing(name, readFileSync(file, "utf8")));
  }
}

function listing(name, text) {
  const lines = escapeHtml(text.trimEnd()).split("\n");
  const index = `${"../".repeat(name.split("/").length)}index.html`;
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:,">
<title>${escapeHtml(name)}</title>
<style>${STYLE}</style>
<header><a href="${index}">API reference</a> / ${escapeHtml(name)}</header>
<pre>${lines.map((line, number) => `<span id="L${number + 1}">${line}</span>`).join("\n")}</pre>
</html>
`;
}

function escapeHtml(text) {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
