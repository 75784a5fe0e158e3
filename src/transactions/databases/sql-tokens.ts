/**
 * Splits SQL text into statements and tokens, as far as needed to tell keywords and names from comments and literals.
 * It runs in linear time and accepts any text: the server reports syntax errors.
 */

export interface Token {
  /** A keyword or unquoted name in lower case, or one punctuation character. Empty if the token is quoted. */
  readonly word: string;
  /** The token as written, without quotes. Empty for a string literal. */
  readonly name: string;
}

export type Statement = readonly Token[];

export interface Syntax {
  readonly dialect: "postgres" | "mariadb";
  /** Whether a backslash escapes the next character in an ordinary string literal. */
  readonly backslashEscapes: boolean;
}

const LITERAL: Token = { word: "", name: "" };
const WORD = /[\w$\u0080-\uffff]+/y;
const DOLLAR_QUOTE = /\$(?:[A-Za-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/y;
/**
 * Matches white space or a line comment. MariaDB executes the contents of `/*!` comments, so only their delimiters are
 * skipped.
 */
const BLANK = {
  postgres: /[ \t-\r]+|--[^\n\r]*/y,
  mariadb: /[ \t-\r]+|(?:#|--(?![!-\uffff]))[^\n]*|\/\*M?!\d*|\*\/(?!\*)/y,
} as const;

export function statementsOf(sql: string, { dialect, backslashEscapes }: Syntax): readonly Statement[] {
  const isPostgres = dialect === "postgres";
  let tokens: Token[] = [];
  const statements = [tokens];
  /** True after an E'…' literal, which PostgreSQL continues if another literal follows on the next line. */
  let inEscapeString = false;
  for (let at = 0; at < sql.length;) {
    const blank = matchAt(BLANK[dialect], sql, at);
    if (blank !== null || sql.startsWith("/*", at)) {
      at = blank === null ? endOfComment(sql, at, isPostgres) : at + blank.length;
      continue;
    }
    const char = sql.charAt(at);
    if (char !== "'") inEscapeString = false;
    const tag = isPostgres && char === "$" ? matchAt(DOLLAR_QUOTE, sql, at) : null;
    if (tag !== null) {
      const end = sql.indexOf(tag, at + tag.length);
      at = end < 0 ? sql.length : end + tag.length;
      tokens.push(LITERAL);
    } else if (char === "'" || char === '"' || (char === "`" && !isPostgres)) {
      const isName = char === (isPostgres ? '"' : "`");
      const end = closingQuote(sql, at, !isName && (backslashEscapes || inEscapeString));
      tokens.push(char === "'" ? LITERAL : { word: "", name: sql.slice(at + 1, end).replaceAll(char + char, char) });
      at = end + 1;
    } else if (char === ";") {
      tokens = [];
      statements.push(tokens);
      at++;
    } else {
      const name = matchAt(WORD, sql, at) ?? char;
      const word = name.toLowerCase();
      at += name.length;
      inEscapeString = isPostgres && word === "e" && sql[at] === "'";
      tokens.push({ word, name });
    }
  }
  return statements.filter((statement) => statement.length > 0);
}

/**
 * Returns the first four tokens of a statement in lower case, each followed by a space. A quoted token yields only the
 * space.
 */
export function headOf(statement: Statement): string {
  return statement
    .slice(0, 4)
    .map(({ word }) => `${word} `)
    .join("");
}

function matchAt(pattern: RegExp, sql: string, at: number): string | null {
  pattern.lastIndex = at;
  return pattern.exec(sql)?.[0] ?? null;
}

function endOfComment(sql: string, start: number, nests: boolean): number {
  let at = start + 2;
  for (let depth = 1; depth > 0 && at < sql.length;) {
    const change = Number(nests && sql.startsWith("/*", at)) - Number(sql.startsWith("*/", at));
    depth += change;
    at += change === 0 ? 1 : 2;
  }
  return at;
}

function closingQuote(sql: string, start: number, backslashEscapes: boolean): number {
  const quote = sql[start];
  for (let at = start + 1; at < sql.length; at++) {
    if (sql[at] === quote && sql[at + 1] !== quote) return at;
    if (sql[at] === quote || (backslashEscapes && sql[at] === "\\")) at++;
  }
  return sql.length;
}
