// The options of the site's search. VitePress copies the functions' source to the browser, so they cannot use this
// file's variables.
export const miniSearch = {
  // Unlike the default tokenizer, this one keeps an error code such as OUTCOME_UNKNOWN in one piece.
  options: { tokenize: (text) => text.split(/[^\p{L}\p{N}_]+/u).filter(Boolean) },
  searchOptions: {
    // These three are VitePress's defaults. The test needs them to search as the browser does.
    fuzzy: 0.2,
    prefix: true,
    boost: { title: 4, text: 2, titles: 1 },
    combineWith: "AND",
    boostDocument: (id, term) => {
      if (id.startsWith("/docs/reference/api.")) return id.endsWith(`#${term}`) ? 0.4 : 0.1;
      if (/^\/(docs\/(internals|operations\/upgrading)|src|test|bench|ARCHITECTURE|CHANGELOG)/i.test(id)) return 0.3;
      if (term.includes("_") && /^\/docs\/reference\/(errors|warnings)/.test(id)) return 3;
      // Many features share terms such as "retry" and "timeout". Most readers mean those of tasks, and then of steps.
      if (id.startsWith("/docs/jobs/tasks.")) return 1.5;
      return id.startsWith("/docs/workflows/steps.") ? 1.2 : 1;
    },
  },
};
