/** Argument parsers for the `services` subcommands. */
import { InvalidArgumentError } from "commander";

/** Collects the values of a repeatable option. */
export function collectValues(text: string, previous: readonly string[] = []): readonly string[] {
  if (text === "") throw new InvalidArgumentError("It must not be empty.");
  return [...previous, text];
}

/** Collects the `name=value` pairs of a repeatable option. */
export function collectPairs(
  text: string,
  previous: Readonly<Record<string, string>> = {},
): Readonly<Record<string, string>> {
  const separator = text.indexOf("=");
  if (separator < 1) throw new InvalidArgumentError("It must be name=value.");
  return { ...previous, [text.slice(0, separator)]: text.slice(separator + 1) };
}

/** Parses `host:port` or `[host]:port`. */
export function parseAddress(text: string): { readonly host: string; readonly port: number } {
  const [, bracketedHost, bareHost, port = ""] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketedHost ?? bareHost;
  if (host === undefined) throw new InvalidArgumentError("It must be host:port, such as 127.0.0.1:8080 or [::1]:8080.");
  return { host, port: Number(port) };
}
