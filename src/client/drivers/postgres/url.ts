/** Reads and edits a PostgreSQL URL before `pg` parses it. What is not edited keeps its exact text. */
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";

export const EXAMPLE = "postgres://user:password@127.0.0.1:5432/database";
export const SECRET_NAME: RegExp = /password|secret|token|_key$/i;
const PARTS = /^(\w+:\/\/(?:[^/?#]*@)?)?([^/?#]*)([^?#]*)\??([^#]*)(.*)$/s;

/** Where a setting was given. */
export type Origin = "URL" | "pool" | "environment";

export interface Parameter {
  readonly name: string;
  readonly value: string;
  /** The name and the value as they were written. */
  readonly text: string;
}

export class PostgresUrl {
  /** The text between the credentials and the path. */
  hosts: string;
  parameters: readonly Parameter[];
  readonly fragment: string;
  /** The scheme and the credentials. */
  readonly prefix: string;
  readonly #path: string;
  readonly #call: string;
  readonly #isAbsent: boolean;

  /**
   * @param text undefined if a pool has no URL
   * @param call the function name to show in errors
   */
  constructor(text: string | undefined, call: string) {
    const [, prefix = "", hosts = "", path = "", query = "", fragment = ""] = PARTS.exec(text ?? "") ?? [];
    this.prefix = prefix;
    this.hosts = hosts;
    this.#path = path;
    this.fragment = fragment;
    this.parameters = query.split("&").flatMap(parse);
    this.#call = call;
    this.#isAbsent = text === undefined;
  }

  /** Returns a parameter's last value, as `pg` and libpq do. An empty value counts as absent. */
  get(name: string): string | undefined {
    return this.parameters.findLast((parameter) => parameter.name === name)?.value || undefined;
  }

  /** Returns the parameters that `pg` does not see, because they follow a wrong separator or are in the path. */
  misplaced(): Parameter[] {
    const others = this.parameters.filter(({ name }) => !SECRET_NAME.test(name)).map(({ text }) => text);
    return [this.#path, ...others, this.fragment].flatMap((text) => text.split(/[?&;#\s]/).slice(1)).flatMap(parse);
  }

  remove(...names: readonly string[]): void {
    this.parameters = this.parameters.filter(({ name }) => !names.includes(name));
  }

  set(name: string, value: string): void {
    this.remove(name);
    this.parameters = [...this.parameters, { name, value, text: `${name}=${encodeURIComponent(value)}` }];
  }

  invalid(problem: string, origin: Origin = this.#isAbsent ? "pool" : "URL"): Error {
    if (origin === "environment")
      return invalidArgument(
        `${this.#call}: the environment ${problem}; unset the variable if it is meant for another program`,
      );
    return invalidArgument(`${this.#call}: the ${origin} ${problem}; an example is ${EXAMPLE}`);
  }

  toString(): string {
    const query = this.parameters.map(({ text }) => text).join("&");
    return `${this.prefix}${this.hosts}${this.#path}${query && "?"}${query}${this.fragment}`;
  }
}

function parse(text: string): Parameter[] {
  // URL parsers drop tabs and line breaks. The "&" keeps a leading "?" in the name.
  return Array.from(new URLSearchParams(`&${text.replace(/[\t\n\r]/g, "")}`), ([name, value]) => ({
    name,
    value,
    text,
  }));
}

/** @param problem must not quote a value, because any value may be a secret */
export function warnOf(parameter: string, problem: string): void {
  warnOnce(`the PostgreSQL connection parameter ${parameter} ${problem}`, "QUORATE_POSTGRES_PARAMETER");
}
