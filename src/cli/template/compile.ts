/**
 * The language of templates: JavaScript between `<%` and `%>`, by the library eta. What is between `<%=` and `%>` is
 * printed as it is; `-%>` takes the end of its line along.
 *
 * A template is a program: who may write one may do whatever this process may.
 */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { Script } from "node:vm";
import { Eta, EtaParseError, EtaRuntimeError } from "eta";
import { isError } from "../../errors.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";

const MAX_TEMPLATE_BYTES = 4 * 1024 * 1024;

/** Stands for CR while eta parses. It consists of white space, which `_%>` trims and code may contain. */
const CR = "\u2000\u200a\u205f\u2001\u3000";

/** eta turns each line ending of a template's text into LF. Those that `-%>` and `<%-` remove are left to it. */
const KEEP_CARRIAGE_RETURNS = {
  processTemplate: (text: string): string => text.replace(/(?<!-%>)\r(?!\n?<%-)/g, CR),
  processAST: (blocks: (string | { t: string; val: string })[]): (string | { t: string; val: string })[] =>
    // Text blocks are already escaped for a string literal.
    blocks.map((block) =>
      typeof block === "string" ? block.replaceAll(CR, "\\r") : { ...block, val: block.val.replaceAll(CR, "\r") },
    ),
};

/** What templates can call: each is a name in them. */
export type TemplateFunctions = Readonly<Record<string, unknown>>;

export interface Template {
  /** Of its file, as it was given. */
  readonly source: string;
  /** @throws TemplateError */
  render(functions: TemplateFunctions): string;
}

/** What is wrong with a template: one line that names file and line. */
export class TemplateError extends Error {
  override readonly name = "TemplateError";
}

/** Reads a template or an included file. Line endings are kept, because they are part of the output. */
export function readTemplate(path: string): string {
  return readTextFile(path, { maxBytes: MAX_TEMPLATE_BYTES, keepLineEndings: true });
}

/**
 * @param source path of its file, in whose folder the files are that it includes
 * @param names what it can call
 * @throws TemplateError if it cannot be read as a template
 */
export function compileTemplate(source: string, text: string, names: readonly string[]): Template {
  const filepath = resolve(source);
  const eta = new Eta({
    views: dirname(filepath),
    // Includes are read once: a template's files are those there were when this process started.
    cache: true,
    autoEscape: false,
    autoTrim: false,
    // Notes which line it is at.
    debug: true,
    autoFilter: true,
    filterFunction: toOutputText,
    plugins: [KEEP_CARRIAGE_RETURNS],
    // `var`, so that a template may declare the same names itself.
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

/** What stands for a value in the file. */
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
  // Of a file that includes another, and so on: the innermost says where.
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

/** Where a program that was made of a template is none: the line of the template that the program's line was made of. */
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
