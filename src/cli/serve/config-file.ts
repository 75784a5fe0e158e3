/**
 * Reads `--config-file`: YAML in etcd's format, or JSON, which is a subset of YAML. Each setting is a `name: value`
 * pair, and the value may be a list if the flag takes several values. Keys in etcd's nested sections are mapped to
 * their flag names.
 */
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseDocument,
  Scalar,
  visit,
  type YAMLMap,
} from "yaml";
import { readTextFile } from "../../shared/node/text-reader.ts";
import { oneLine, usageError } from "../failure.ts";
import { settingName } from "./flags.ts";
import { findJsonComment, hiddenSettingWarning, withoutJsonComments } from "./json-comments.ts";

/** The maximum size of the file, and of its values after alias expansion. It bounds the parser's time and memory. */
const MAX_BYTES = 64 * 1024;

/** Maps each nested section to the prefix that turns its keys into flag names. */
const SECTION_PREFIXES: ReadonlyMap<string, string> = new Map([
  ["client-transport-security", ""],
  ["peer-transport-security", "peer-"],
  ["socket-options", "socket-"],
  ["discovery-config", "discovery-"],
  ["discovery-client", "discovery-"],
  ["discovery-secure", "discovery-"],
  ["discovery-auth", "discovery-"],
]);

/** Nested keys whose flag has a different name. */
const RENAMED: ReadonlyMap<string, string> = new Map([
  ["allowed-cn", "client-cert-allowed-cn"],
  ["allowed-hostname", "client-cert-allowed-hostname"],
  ["crl-file", "client-crl-file"],
  ["peer-allowed-cn", "peer-cert-allowed-cn"],
  ["peer-allowed-hostname", "peer-cert-allowed-hostname"],
  ["discovery-username", "discovery-user"],
]);

/** Limits alias expansion, because aliases can repeat a mapping or nest it inside itself. */
const MAX_MAPPINGS = 100;

/** One setting from the file, with its value in flag syntax and its line number for error messages. */
export interface FileEntry {
  readonly name: string;
  readonly value: string;
  /** The 1-based line number. */
  readonly line: number;
  /** If it is set, the entry is a warning about the line, not a setting. */
  readonly warning?: string;
}

/**
 * @param source the flag or variable that names the file
 * @throws usageError if the file cannot be read or parsed
 */
export function readConfigFile(path: string, source: string): FileEntry[] {
  let text: string;
  try {
    text = readTextFile(path, { maxBytes: MAX_BYTES });
  } catch (error) {
    throw usageError(`${source} cannot be read: ${oneLine(error)}`);
  }
  return parseConfigFile(path, text, (name) => settingName(name) !== undefined);
}

/**
 * @param isKnown returns true for known settings; other keys may have any value, and are returned with an empty one
 * @throws usageError with the file, the line and how to fix the error
 */
export function parseConfigFile(
  path: string,
  text: string,
  isKnown: (name: string) => boolean = () => true,
): FileEntry[] {
  const lines = new LineCounter();
  const lineOf = (offset: number): number => lines.linePos(offset).line;
  // YAML allows CR alone as a line break, but the parser does not: a comment would swallow the rest of the file.
  const document = parse(path, text.replace(/\r(?!\n)/g, "\n"), lines);
  const problem = document.errors.find(({ code }) => code !== "MULTIPLE_DOCS") ?? document.warnings[0];
  const comment = findJsonComment(text);
  if (comment !== null && (problem !== undefined || !isMap(document.contents)))
    throw usageError(`${path}:${comment.line}: ${comment.warning}`);
  if (problem !== undefined) {
    const line = lineOf(problem.pos[0]);
    throw usageError(`${path}:${line}: ${explain(problem.message, text.split(/\r\n?|\n/)[line - 1] ?? "")}`);
  }
  // etcd reads only the first document. The start of a second one is returned as an unknown key, to be warned about.
  const rest = document.errors.map(({ pos }) => ({ name: "the document after ---", value: "", line: lineOf(pos[0]) }));
  const { contents } = document;
  if (contents === null || (isScalar(contents) && contents.value === null)) return rest;
  if (/^\s*\/\//.test(text)) throw usageError(`${path}:1: // does not start a comment in JSON or YAML: use #`);
  if (!isMap(contents)) throw usageError(`${path}:1: expected a mapping of settings: write name: value lines`);
  const values = new Values(document);
  let mappings = 0;
  const entriesOf = (map: YAMLMap, prefix: string): FileEntry[] => {
    if (++mappings > MAX_MAPPINGS)
      throw usageError(
        `${path}: aliases expand to more than ${MAX_MAPPINGS} sections; use fewer, and none inside itself`,
      );
    const merged: FileEntry[] = [];
    const entries = map.items.flatMap(({ key, value }) => {
      if (!isScalar(key)) throw usageError(`${path}: setting names must be strings`);
      // Lowercase the key, because etcd matches keys case-insensitively.
      const written = prefix + String(key.value).toLowerCase();
      const name = RENAMED.get(written) ?? written;
      const line = lineOf(key.range?.[0] ?? 0);
      const where = `${path}:${line}: ${name}`;
      const node = values.resolve(value);
      if (key.source === "<<") {
        for (const base of isSeq(node) ? node.items.map((item) => values.resolve(item)) : [node]) {
          if (!isMap(base)) throw usageError(`${path}:${line}: << merges mappings: give it an alias of one`);
          merged.unshift(...entriesOf(base, prefix));
        }
        return [];
      }
      const sectionPrefix = SECTION_PREFIXES.get(name);
      if (sectionPrefix !== undefined && isMap(node)) return entriesOf(node, sectionPrefix);
      const text = sectionPrefix !== undefined || isKnown(name) ? values.textOf(node, where) : "";
      if (text === null) return [];
      if (sectionPrefix !== undefined)
        throw usageError(`${where} is a section: write indented name: value lines below it`);
      // Reject a key that contains a non-breaking space. Skipping it as unknown would drop a setting because of an
      // invisible character.
      if (name.includes("\u00a0")) throw usageError(`${path}:${line}: ${explain("", "\u00a0")}`);
      return [{ name, value: text, line }];
    });
    return [...merged, ...entries];
  };
  const entries = [...entriesOf(contents, ""), ...rest];
  if (comment === null) return entries;
  const warning = `${comment.warning}, or the next setting may be ignored`;
  return [
    { name: "", value: "", line: comment.line, warning },
    ...hiddenSettings(path, text, entries, isKnown),
    ...entries,
  ];
}

/** Returns the settings that the file would also have if JSON had comments. */
function hiddenSettings(
  path: string,
  text: string,
  read: FileEntry[],
  isKnown: (name: string) => boolean,
): FileEntry[] {
  const stripped = withoutJsonComments(text);
  if (findJsonComment(stripped) !== null) return [];
  const keyOf = ({ name, line }: FileEntry): string => `${line} ${name}`;
  const applied = new Set(read.map(keyOf));
  try {
    return parseConfigFile(path, stripped, isKnown)
      .filter((entry) => isKnown(entry.name) && !applied.has(keyOf(entry)))
      .map(({ name, value, line }) => ({ name: "", value: "", line, warning: hiddenSettingWarning(name, value) }));
  } catch {
    // A hidden setting is invalid. That must not stop the member, and the warning about its unknown key remains.
    return [];
  }
}

/** Returns the message for a YAML error in `line`. Uses a clearer one where the parser's message hides the cause. */
function explain(message: string, line: string): string {
  if (line.startsWith("```")) return "a Markdown code fence is not YAML: remove the line";
  if (/(?:^ *|:)\u00a0/.test(line))
    return "a no-break space (U+00A0) is not a separator in YAML: replace it with a space";
  if (message.includes("call stack")) return "values are nested too deeply: write name: value lines";
  return message.replace(/\s+/g, " ");
}

function parse(path: string, text: string, lineCounter: LineCounter): Document {
  // Disable stack traces: the parser creates an Error for each bad token, and their traces would dominate its time and
  // memory.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    // Turn off the parser's check for duplicate keys, which takes quadratic time.
    return parseDocument(text, { lineCounter, prettyErrors: false, strict: true, uniqueKeys: false });
  } catch (error) {
    throw usageError(`${path}: ${explain(oneLine(error), "")}`);
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Converts YAML nodes to the text of a flag, following aliases. */
class Values {
  readonly #targets = new Map<unknown, Node | undefined>();
  #expandedLength = 0;

  constructor(document: Document) {
    // One pass for all aliases: `Alias.resolve` searches the whole document each time.
    const anchors = new Map<string, Node>();
    visit(document, {
      Node: (_key, node) => {
        if (isAlias(node)) this.#targets.set(node, anchors.get(node.source));
        else if (node.anchor !== undefined) anchors.set(node.anchor, node);
      },
    });
  }

  resolve(node: unknown): Node | null {
    return this.#targets.get(node) ?? (node as Node | null);
  }

  /** Returns the node's value in flag syntax, or null if it has no value and the default applies. */
  textOf(node: Node | null, where: string): string | null {
    if (node === null || (isScalar(node) && node.value === null)) return null;
    if (isMap(node)) throw usageError(`${where} does not support nested settings: write name: value`);
    const items = isSeq(node) ? node.items.map((item) => this.resolve(item)) : [node];
    const texts = items.map((item) => {
      const text = scalarText(item);
      if (text === null) {
        const shown = isAlias(item) ? `*${item.source}, an alias without an anchor` : JSON.stringify(node).slice(0, 80);
        throw usageError(`${where} is ${shown}: use a string, number, true, false or a list of strings`);
      }
      this.#expandedLength += text.length + 1;
      if (this.#expandedLength > MAX_BYTES) {
        throw usageError(`${where}: aliases expand to more than the limit of ${MAX_BYTES / 1024} KiB; use fewer`);
      }
      return text;
    });
    return texts.join(",");
  }
}

/**
 * Returns a scalar's text, or null if the node is not a scalar with a value. Unquoted scalars keep their source text,
 * so 1e3 or 0x10 is parsed as it would be in a flag.
 */
function scalarText(node: Node | null): string | null {
  if (!isScalar(node) || node.value === null) return null;
  if (node.type === Scalar.PLAIN && node.source !== undefined) return node.source;
  return typeof node.value === "string" ? node.value : null;
}
