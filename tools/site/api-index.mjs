// VitePress searches only its own pages, so the manual's page on the API gets a section for each export.
import MarkdownIt from "markdown-it";
import { API_PATH } from "./paths.mjs";

export const API_INDEX = "docs/reference/api.md";

const parser = new MarkdownIt();

/** @param {ReturnType<typeof import("../api-topics.mjs").summarize>} entries */
export function withExports(page, entries) {
  const topics = [...Map.groupBy(entries, ({ topic }) => topic)];
  const sections = topics.flatMap(([topic, symbols]) => [`## ${topic}`, ...symbols.map(section)]);
  return ["---\noutline: 2\n---", page, ...sections].join("\n\n");
}

function section({ name, url, summary, members }) {
  const list = members.length === 0 ? "" : ` Members: ${members.map((member) => `\`${member}\``).join(", ")}.`;
  // The target keeps VitePress's router from handling the link.
  const link = `<a href="/${API_PATH}/${url}" target="_self"><code>${name}</code></a>`;
  return `### ${name}\n\n<p v-pre>${link}: ${parser.renderInline(summary + list)}</p>`;
}
