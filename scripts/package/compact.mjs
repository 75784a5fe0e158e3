// Shortens the ES modules, because V8 spends half of the import's time on parsing them. Unlike a full
// minifier, this keeps the names that stack traces show, and the line breaks: Node prints the line of an uncaught error.
import { requireTool } from "./project.mjs";

const { parseSync, Visitor } = requireTool("rolldown/utils");

/** Stands in for the `#` of private methods while the minifier runs, because it would shorten their names. */
const PRIVATE_MARK = "__private__";

/** A bundler plugin that shortens the names of local variables and private fields. */
export function compactChunks() {
  return {
    name: "compact-chunks",
    outputOptions: (options) => ({
      ...options,
      minify: { ...options.minify, mangle: { toplevel: false, keepNames: true } },
    }),
    // The bundler's minifier runs between these two hooks.
    renderChunk: markPrivateMethods,
    generateBundle(_options, chunks) {
      for (const chunk of Object.values(chunks)) {
        chunk.code = chunk.code.replaceAll(PRIVATE_MARK, "#");
        parse(chunk.code);
      }
    },
  };
}

function markPrivateMethods(code) {
  if (code.includes(PRIVATE_MARK)) throw new Error(`a chunk contains ${PRIVATE_MARK}: change PRIVATE_MARK`);
  const methods = new Set();
  const uses = [];
  const visitMember = ({ key, value }) => {
    if (key.type === "PrivateIdentifier" && value?.type.endsWith("FunctionExpression")) methods.add(key.name);
  };
  new Visitor({
    MethodDefinition: visitMember,
    PropertyDefinition: visitMember,
    PrivateIdentifier: (node) => void uses.push(node),
  }).visit(parse(code).program);
  const starts = new Set(uses.filter(({ name }) => methods.has(name)).map(({ start }) => start));
  return code.replaceAll("#", (sign, offset) => (starts.has(offset) ? PRIVATE_MARK : sign));
}

/** The semantic errors include a short private name that equals the name of a method. */
function parse(code) {
  const result = parseSync("chunk.mjs", code, { showSemanticErrors: true });
  if (result.errors.length > 0) throw new Error(`a chunk cannot be compacted: ${result.errors[0].message}`);
  return result;
}
