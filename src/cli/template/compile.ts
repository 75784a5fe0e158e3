/**
 * Compiles templates with eta. JavaScript goes between `<%` and `%>`. The value of an expression between `<%=` and `%>`
 * is printed without escaping, and `-%>` removes the following line break.
 *
 * Templates are not sandboxed: they run with all the privileges of this process.
 */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { Script } from "node:vm";
import { Eta, EtaParseError, EtaRuntimeError } from "eta";
import { isError } from "../../errors.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";

const MAX_TEMPLATE_BYTES = 4 * 1024 * 1024;

/** A placeholder for CR during parsing. It consists of whitespace, so `_%>` trims it and it is valid inside code. */
const CR = "\u2000\u200a\u205f\u2001\u3000";

/**
 * A plugin that preserves CRs, because eta normalizes a template's line endings to LF. Line endings that `-%>` and
 * `<%-` remove are left for eta to handle.
 */
const KEEP_CARRIAGE_RETURNS = {
  processTemplate: (text: string): string => text.replace(/(?<!-%>)\r(?!\n?<%-)/g, CR),
  processAST: (blocks: (string | { t: string; val: string })[]): (string | { t: string; val: string })[] =>
    // Text blocks are already escaped for a string literal.
    blocks.map((block) =>
      typeof block === "string" ? block.replaceAll(CR, "\\r") : { ...block, val: block.val.replaceAll(CR, "\r") },
    ),
};

/** The functions that templates can call, by name. */
export type TemplateFunctions = Readonly<Record<string, unknown>>;

export interface Template {
  /** The path of the template file, as given on the command line. */
  readonly source: string;
  /** @throws TemplateError */
  render(functions: TemplateFunctions): string;
}

/** An error in a template. The message is a single line that includes the file name and, if known, the line number. */
export class TemplateError extends Error {
  override readonly name = "TemplateError";
}

/** Reads a template or an included file. Line endings are kept, because they are part of the output. */
export function readTemplate(path: string): string {
  return readTextFile(path, { maxBytes: MAX_TEMPLATE_BYTES, keepLineEndings: true });
}

/**
 * @param source the path of the template file; includes are resolved in its directory
 * @param names the names of the functions that the template can call
 * @throws TemplateError if the template has a syntax error
 */
export function compileTemplate(source: string, text: string, names: readonly string[]): Template {
  const filepath = resolve(source);
  const eta = new Eta({
    views: dirname(filepath),
    // Each included file is read only once, so later changes to it need a restart.
    cache: true,
    autoEscape: false,
    autoTrim: false,
    // Makes eta track line numbers for error messages.
    debug: true,
    autoFilter: true,
    filterFunction: toOutputText,
    plugins: [KEEP_CARRIAGE_RETURNS],
    // Declares the template functions with `var`, so that a template may redeclare their names.
    functionHeader: `var {${names.join(",")}}=it;`,
  });
  eta.readFile = (path: string): string => {
    if (!existsSync(path)) throw new Error(`Could not find template: ${path}`);
    return readTemplate(path);
  };
  const fail = (error: unknown): never => {
    throw new TemplateError(formatError(eta, source, text, error), { cause: error });
  };
  let render: ReturnType<typeof eta.compile>;
  try {
    render = eta.compile(text, { filepath });
  } catch (error) {
    return fail(error);
  }
  return {
    source,
    render(functions) {
      try {
        return eta.render(render, functions, { filepath });
      } catch (error) {
        return fail(error);
      }
    },
  };
}

/** Converts a value to the text that is written to the file. Throws for null, undefined, objects and functions. */
export function toOutputText(value: unknown): string {
  if (value === undefined || value === null) {
    throw new TypeError(`cannot print ${String(value)}: add ?? "…" to provide a default`);
  }
  if (typeof value === "object" || typeof value === "function") {
    const kind = Array.isArray(value) ? "an array" : typeof value === "object" ? "an object" : "a function";
    throw new TypeError(`cannot print ${kind}: print individual values, or use JSON.stringify(…)`);
  }
  return typeof value === "string" ? value : `${value as number | boolean | bigint}`;
}

function formatError(eta: Eta, source: string, text: string, error: unknown): string {
  // With nested includes, the innermost error has the location.
  let innermost = error;
  while (innermost instanceof EtaRuntimeError && innermost.cause instanceof EtaRuntimeError)
    innermost = innermost.cause;
  if (innermost instanceof EtaRuntimeError) {
    const [, location = source] = /^(.+:\d+)\n/.exec(innermost.message) ?? [];
    const { cause } = innermost;
    if (cause instanceof EtaParseError) return `${location}: in an included template: ${firstLine(cause.message)}`;
    return `${location.replace(resolve(source), source)}: ${firstLine(isError(cause) ? cause.message : String(cause))}`;
  }
  if (innermost instanceof EtaParseError) {
    const [, problem, line] = /^(.+?) at line (\d+) col \d+:/.exec(innermost.message) ?? [];
    if (problem !== undefined) return `${source}:${line}: ${problem}: close it, or print it as text`;
    const location = findSyntaxError(eta.compileToString(text, {}));
    if (location !== null) return `${source}:${location.line}: ${location.message}`;
  }
  return `${source}: ${firstLine(isError(innermost) ? innermost.message : String(innermost))}`;
}

function firstLine(message: string): string {
  return message.split("\n")[0] ?? "";
}

/**
 * Finds a syntax error in the JavaScript generated from a template, and maps it to the template's line. Returns null if
 * the code is valid.
 */
function findSyntaxError(code: string): { readonly line: number; readonly message: string } | null {
  try {
    new Script(`(function (it, options) {\n${code}\n})`, { filename: "template" });
    return null;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const [, number = "1"] = /^template:(\d+)/.exec(error.stack ?? "") ?? [];
    const before = code
      .split("\n")
      .slice(0, Number(number) - 1)
      .join("\n");
    const line = [...before.matchAll(/^__eta\.line=(\d+)$/gm)].at(-1)?.[1] ?? "1";
    return { line: Number(line), message: error.message };
  }
}
