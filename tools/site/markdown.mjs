// VitePress's Markdown options. The manual is written for GitHub, so they make VitePress render it the same way.
import { slug } from "github-slugger";
import { repository, resolveLink, urlOf } from "./paths.mjs";

/** @type {import("vitepress").MarkdownOptions} */
export const markdown = {
  anchor: { slugify: (heading) => slug(heading) },
  // Otherwise, text such as "{ signal }" at the end of a paragraph or cell would become HTML attributes.
  attrs: { disable: true },
  // There is no grammar for Eta templates. ERB has the same delimiters.
  languageAlias: { eta: "erb" },
  languages: ["erb"],
  config(md) {
    md.core.ruler.push("github", (state) => {
      // The tests' hidden code is in comments, and must stay out of the search index.
      state.tokens = state.tokens.filter(({ type, content }) => type !== "html_block" || !content.startsWith("<!--"));
      for (const token of state.tokens.flatMap((block) => block.children ?? [])) {
        rewriteLink(token, state.env.relativePath ?? "");
        // Keep flags from wrapping at their hyphens. Longer code must wrap to fit a phone.
        if (token.type === "code_inline" && /^\S{1,32}$/.test(token.content)) token.attrSet("class", "unbroken");
      }
    });
    // VitePress's own rule would change the anchors in links to its own style.
    md.renderer.rules.link_open = (tokens, index, options, _env, self) => self.renderToken(tokens, index, options);
    // Keep Vue from evaluating "{{ }}" in text and inline code.
    for (const rule of ["text", "code_inline"]) {
      const render = md.renderer.rules[rule];
      md.renderer.rules[rule] = (...args) => render(...args).replaceAll("{{", "&#123;&#123;");
    }
  },
};

function rewriteLink(token, page) {
  const attribute = { link_open: "href", image: "src" }[token.type];
  if (attribute === undefined) return;
  const target = resolveLink(repository, page, token.attrGet(attribute));
  if (target !== undefined) token.attrSet(attribute, urlOf(target.path) + target.hash);
}
