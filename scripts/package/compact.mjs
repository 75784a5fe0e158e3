// Shortens the ES modules, because V8 spends half of the import's time on parsing them. Unlike a full
// minifier, this keeps the names that stack traces show, and the line breaks after semicolons: Node prints the line of an uncaught error.
import { requireTool } from "./project.mjs";

const { parseSync, Visitor } = requireTool("rolldown/utils");

/** In valid code, none of these characters forms a longer token with the token on the other side of a space. */
const OPTIONAL_SPACE = /(?<=[\n,:;=?|&(){}[\]]|=>)[ \t]+|[ \t]+(?=[,:;=?|&(){}[\]])/g;
/** An operator needs no space beside an operand, and a bracket or comma no line break. A line comment keeps its own. */
const OPTIONAL_SEPARATOR = /(?<=[\w$]) (?=[-+*%<>!])|(?<=[-+*%<>]) (?=[\w$])|(?<=[,:{}[(])\n|(?:;|(?<=.))\n(?=[}\])])/g;
/** Stands in for the `#` of private methods while the minifier runs, because it would shorten their names. */
const PRIVATE_MARK = "__private__";

/** A bundler plugin that shortens the names of local variables and private fields, and removes optional spaces and the comments that name source files. */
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
        chunk.code = withoutOptionalSpaces(chunk.code.replaceAll(PRIVATE_MARK, "#"));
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

function withoutOptionalSpaces(code) {
  const { program, comments } = parse(code);
  const verbatim = [...comments, { start: code.length, end: code.length }];
  const keep = (node) => void verbatim.push(node);
  new Visitor({ Literal: keep, TemplateElement: keep, EmptyStatement: keep }).visit(program);
  return verbatim
    .sort((a, b) => a.start - b.start)
    .map(({ start, end }, index) => {
      const before = code.slice(verbatim[index - 1]?.end ?? 0, start);
      return (
        before.replace(OPTIONAL_SPACE, "").replace(OPTIONAL_SEPARATOR, "") +
        code.slice(start, end).replace(/^\/\/ src\/.*/, "")
      );
    })
    .join("");
}

/** The semantic errors include a short private name that equals the name of a method. */
function parse(code) {
  const result = parseSync("chunk.mjs", code, { showSemanticErrors: true });
  if (result.errors.length > 0) throw new Error(`a chunk cannot be compacted: ${result.errors[0].message}`);
  return result;
}
