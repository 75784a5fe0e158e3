/**
 * Finds the code in a Markdown page. Each `ts` or `js` block is one of two kinds:
 *
 * - A program: a copy of a file in examples/. The paragraph before it links to the file and ends with a colon.
 * - A snippet: any other block. HTML comments directly before it can add hidden code or exempt it:
 *   `<!-- before: CODE -->`, `<!-- after: CODE -->`, `<!-- not run: REASON -->`.
 *
 * If the next block under the same heading is a `text` block, it is the expected output.
 */
import { globSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

export const root: string = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

/** Returns the pages whose code is tested, relative to a checkout. */
export function manualOf(checkout: string): readonly string[] {
  return globSync(["README.md", "docs/**/*.md", "examples/*/README.md"], { cwd: checkout })
    .filter((page) => !/^docs\/(internals|api)\//.test(page))
    .sort();
}

export const manual: readonly string[] = manualOf(root);

/** The content of a fenced block and its offsets in the page. */
export interface Block {
  readonly text: string;
  readonly from: number;
  readonly to: number;
}

export interface Code {
  /** The file of a program, such as `examples/mutex.ts`; null for a snippet. */
  readonly file: string | null;
  readonly line: number;
  readonly extension: "ts" | "js";
  readonly source: Block;
  readonly output: Block | null;
  readonly before: string;
  readonly after: string;
  /** Why the snippet is not executed; empty if it is. */
  readonly notRun: string;
}

export function read(path: string): string {
  return readFileSync(join(root, path), "utf8");
}

/** Returns every fenced block of a page, with its language and the text between it and the previous block. */
export function blocksIn(page: string): readonly (Block & { readonly language: string; readonly prose: string })[] {
  let end = 0;
  return [...page.matchAll(/^( *```(\w*).*\n)([^]*?)^ *```$/gm)].map((match) => {
    const [whole, fence = "", language = "", text = ""] = match;
    const prose = page.slice(end, match.index).trimEnd();
    const from = match.index + fence.length;
    end = match.index + whole.length;
    return { language, prose, text, from, to: from + text.length };
  });
}

export function codeOn(path: string, page: string = read(path)): readonly Code[] {
  const blocks = blocksIn(page);
  return blocks.flatMap((source, at): Code[] => {
    const { language, prose, from } = source;
    if (!/^([cm]?[tj]s|typescript|javascript)$/.test(language)) return [];
    const next = blocks[at + 1];
    const paragraph = prose.split("\n\n").at(-1) ?? "";
    const comment = (name: string): string => new RegExp(`<!-- ${name}:([^]*?)-->`).exec(prose)?.[1]?.trim() ?? "";
    return [
      {
        file: paragraph.endsWith(":") ? (linkedFrom(path, paragraph).at(-1) ?? null) : null,
        line: page.slice(0, from).split("\n").length,
        extension: language.includes("j") ? "js" : "ts",
        source,
        output: next?.language === "text" && !/^#/m.test(next.prose) ? next : null,
        before: comment("before"),
        after: comment("after"),
        notRun: comment("not run"),
      },
    ];
  });
}

/** The programs that a page shows in full. */
export function programsOn(path: string, page: string = read(path)): readonly (Code & { readonly file: string })[] {
  return codeOn(path, page).flatMap(({ file, ...code }) => (file === null ? [] : [{ file, ...code }]));
}

/** The files of examples/ that a page links to. */
export function linkedFrom(path: string, page: string = read(path)): readonly string[] {
  return [...page.matchAll(/\]\(((?:\.\.\/)*examples\/[^)]+\.ts)\)/g)].map(([, link = ""]) =>
    relative(root, join(root, dirname(path), link)),
  );
}

/** Replaces the content of a block. */
export function withBlock(page: string, { from, to }: Block, text: string): string {
  return page.slice(0, from) + text + page.slice(to);
}
