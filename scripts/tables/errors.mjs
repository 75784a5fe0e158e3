// The tables of errors. The comments of `BuiltInErrorCode` describe them, and the code that throws them gives the rest.
import { remoteError } from "../../src/client/connection/errors.ts";
import { GrpcStatus } from "../../src/errors.ts";
import { etcdErrors } from "../../src/shared/wire/etcd-errors.ts";
import { code, table } from "./markdown.mjs";
import { describedCodes, filesOf, read } from "./sources.mjs";

const toUpperSnakeCase = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase();

const statusNames = new Map(Object.entries(GrpcStatus).map(([name, status]) => [status, toUpperSnakeCase(name)]));

/** Matches a call whose first argument is an error code, and the `GrpcStatus` argument after it, if any. */
const ERROR_CALL = /\(\s*"(?<code>[A-Z][A-Z0-9_]+)",\s*(?:GrpcStatus\.(?<status>\w+))?/g;
const ERROR_CONSTRUCTORS = /\b(?:QuorateError|CallFailure|refuse)$/;

/** Returns the source text from the opening parenthesis at `from` up to the matching closing one. */
function callAt(source, from) {
  let depth = 0;
  for (let at = from; at < source.length; at++) {
    if (source[at] === "(") depth++;
    else if (source[at] === ")" && --depth === 0) return source.slice(from, at);
  }
  return source.slice(from);
}

/** A use has no `status` if the source gives no literal one next to the code. */
function usesIn(file) {
  const source = read(file);
  return [...source.matchAll(ERROR_CALL)].flatMap(({ index, groups: { code, status } }) => {
    // Other kinds of code, such as system errors and frame errors, are not followed by a status.
    if (status === undefined)
      return ERROR_CONSTRUCTORS.test(source.slice(Math.max(0, index - 20), index)) ? [{ code }] : [];
    const [, explicit] = /retryable: (true|false)/.exec(callAt(source, index)) ?? [];
    const retryable = explicit === undefined ? status === "unavailable" : explicit === "true";
    return [{ code, status: toUpperSnakeCase(status), retryable }];
  });
}

function allUses() {
  const files = filesOf("src/**/*.ts").filter(
    (path) => !/\.test\.ts$|\/testing\/|^src\/simulator\/(?:cluster|virtual)\/|etcd-errors\.ts$/.test(path),
  );
  const ofServers = [
    ...Object.values(etcdErrors).map((make) => make()),
    ...Object.values(GrpcStatus)
      .filter((status) => status !== GrpcStatus.ok)
      .map((status) => remoteError(status, "a text that is none of etcd's")),
  ].map(({ code, status, retryable }) => ({ code, status: statusNames.get(status), retryable }));
  return [...files.flatMap(usesIn), ...ofServers];
}

function rowOf({ code: name, text }, uses) {
  const known = uses.filter(({ status }) => status !== undefined);
  const statuses = [...new Set(known.map(({ status }) => status))].sort((a, b) => a.localeCompare(b));
  const retryable = known.filter((use) => use.retryable).length;
  const isMixed = retryable > 0 && retryable < known.length;
  if (isMixed !== text.includes("**Retryable")) {
    throw new Error(
      `the comment of ${name} must say "**Retryable**, except …" exactly if only some uses are retryable`,
    );
  }
  return [code(name), statuses.join(", ") || "any", retryable > 0 && !isMixed ? `${text} **Retryable.**` : text];
}

export function errorTables() {
  const sections = describedCodes(read("src/error-codes.ts"));
  const uses = Map.groupBy(allUses(), (use) => use.code);
  const listed = new Set([...sections.values()].flat().map((error) => error.code));
  const unmatched = [...listed.symmetricDifference(uses)];
  if (unmatched.length > 0) {
    throw new Error(`src/error-codes.ts must list exactly the codes in use, but differs in ${unmatched.join(", ")}`);
  }
  const head = ["Code", "gRPC status", "Meaning and remedy"];
  const rowsOf = (errors) => errors.map((error) => rowOf(error, uses.get(error.code)));
  return new Map(sections.entries().map(([heading, errors]) => [heading, table(head, rowsOf(errors))]));
}
