// Gives Node a variant of the largest chunks in which each feature's internals load on first use. Parsing is most of the
// cost of an import, so only code in another file is free.
//
// `imports` in package.json selects the variant. Bundlers and browsers get the whole chunk, which needs no CommonJS and
// can be tree-shaken.
import { hash } from "node:crypto";
import { splitChunk } from "./split-chunk.mjs";

/** For each chunk, the source paths of its features. */
const FEATURES = {
  "client-core": {
    cron: /node_modules\/croner\//,
    discovery: /^src\/client\/discovery\//,
    files: /^src\/client\/files\//,
    transactions: /^src\/client\/transactions\//,
    work: /^src\/client\/work\//,
  },
  client: {
    adapters: /^src\/client\/discovery\//,
    databases: /^src\/client\/transactions\//,
  },
};

/** What every client calls when it opens or closes. The package check fails if that loads a feature. */
const EAGER = ["Quorate", "shutDownConsumers", "shutDownSagas"];

const CHUNKS = Object.keys(FEATURES);
const CHUNK_IMPORT = new RegExp(`"[./]+(?:chunks/)?(${CHUNKS.join("|")})\\.js"`, "g");

export function lazyFeatures() {
  return {
    name: "lazy-features",
    generateBundle(_options, bundle) {
      const emit = (fileName, source) => this.emitFile({ type: "asset", fileName, source });
      for (const chunk of Object.values(bundle)) {
        // splitChunk treats imported bindings as constants.
        const variable = chunk.exports.find(
          (name) => chunk.code.includes(`\nlet ${name} `) || chunk.code.includes(`\nlet ${name};`),
        );
        if (variable !== undefined)
          throw new Error(`${chunk.fileName} exports the variable ${variable}: export a function that reads it`);
        const code = chunk.code.replace(CHUNK_IMPORT, '"#chunks/$1"');
        // core.js keeps its relative imports, so that a browser can load it without a bundler.
        if (chunk.fileName === "core.js") emit("core.node.js", code);
        else chunk.code = code;
      }
      // All features share one loader, because importing a CommonJS file is slow.
      let loader = "";
      for (const name of CHUNKS) {
        const chunk = bundle[`chunks/${name}.js`];
        if (chunk === undefined) throw new Error(`there is no chunk "${name}": update FEATURES in lazy-features.mjs`);
        const { main, files } = splitChunk(chunk.code, FEATURES[name], EAGER);
        emit(`chunks/${name}.node.js`, `import features$ from "./features.cjs";\n${main}`);
        for (const [feature, code] of Object.entries(files)) {
          // The hash keeps a running process from loading the feature of another build, after an upgrade in place.
          const file = `feature-${feature}-${hash("sha256", chunk.code).slice(0, 8)}.cjs`;
          emit(`chunks/${file}`, code);
          // A literal require() in a CommonJS file is synchronous, and bundlers and file tracers can follow it.
          loader += `exports.${feature} = () => require("./${file}");\n`;
        }
      }
      emit("chunks/features.cjs", loader);
    },
  };
}
