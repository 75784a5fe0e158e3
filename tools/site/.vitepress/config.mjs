// VitePress's configuration. build.mjs writes the pages before VitePress loads this file.
import { defineConfig } from "vitepress";
import { CONTENTS } from "../contents.mjs";
import { markdown } from "../markdown.mjs";
import { collectContent } from "../pages.mjs";
import { outputDirectory, pagesDirectory, repository, urlOf } from "../paths.mjs";
import { miniSearch } from "../search.mjs";
import { buildSidebar } from "../sidebar.mjs";

export default defineConfig({
  title: "Quorate",
  description: "Distributed locks, leader election, job queues, durable workflows and transactions for Node.js",
  srcDir: pagesDirectory,
  outDir: outputDirectory,
  head: [["link", { rel: "icon", href: "/logo.svg" }]],
  // Put the sidebar's data in one script instead of in every page.
  metaChunk: true,
  markdown,
  // The search index is one large chunk, which loads only when the reader searches.
  vite: { build: { chunkSizeWarningLimit: 4096 } },
  themeConfig: {
    logo: "/logo.svg",
    nav: [
      { text: "Tutorial", link: urlOf("docs/postgres/tutorial.md") },
      { text: "Recipes", link: urlOf("docs/recipes/README.md"), activeMatch: "^/docs/recipes/" },
      { text: "Index", link: urlOf("docs/README.md") },
      { text: "PostgreSQL", link: urlOf("docs/postgres/setup.md"), activeMatch: "^/docs/postgres/" },
      { text: "Production", link: urlOf("docs/start/production.md") },
      { text: "API", link: urlOf("docs/reference/api.md") },
    ],
    sidebar: buildSidebar(CONTENTS, collectContent(repository, CONTENTS)).sidebar,
    outline: [2, 3],
    externalLinkIcon: true,
    search: { provider: "local", options: { detailedView: true, miniSearch } },
  },
});
