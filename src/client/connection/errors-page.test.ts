/** `docs/errors.md` and `KnownErrorCode` list exactly the codes that the sources use. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { GrpcStatus } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { remoteError } from "./errors.ts";

interface CodeUsage {
  readonly code: string;
  /** In upper snake case, as the page has it; null: the source does not say it beside the code. */
  readonly status: string | null;
  readonly retryable: boolean | null;
  readonly file: string;
}

const root = new URL("../../../", import.meta.url);

/** `deadlineExceeded` → `DEADLINE_EXCEEDED`. */
function toUpperSnakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase();
}

const statusNames = new Map(
  Object.entries(GrpcStatus).map(([name, status]) => [status as number, toUpperSnakeCase(name)]),
);

/** A code as the first argument of what makes an error, and what follows up to the end of the call. */
const ERROR_CALL =
  /\b(?:QuorateError|CallFailure|callFailure|make|refuse|error|fail)?\(\s*"(?<code>[A-Z][A-Z0-9_]+)",\s*(?:GrpcStatus\.(?<status>\w+))?/g;
const ERROR_CONSTRUCTORS = /\b(?:QuorateError|CallFailure|refuse)\($/;

/** The call that begins with the parenthesis at `from`, up to the one that closes it. */
function callAt(source: string, from: number): string {
  let depth = 0;
  for (let at = from; at < source.length; at++) {
    if (source[at] === "(") depth++;
    else if (source[at] === ")" && --depth === 0) return source.slice(from, at);
  }
  return source.slice(from);
}

function findUsagesIn(file: string): CodeUsage[] {
  const source = readFileSync(new URL(file, root), "utf8");
  return [...source.matchAll(ERROR_CALL)].flatMap((match): CodeUsage[] => {
    const { code = "", status } = match.groups ?? {};
    const from = match.index + match[0].indexOf("(");
    // Codes of other kinds (of system errors, of frames) have no status behind them.
    if (status === undefined && !ERROR_CONSTRUCTORS.test(source.slice(Math.max(0, from - 20), from + 1))) return [];
    if (status === undefined) return [{ code, status: null, retryable: null, file }];
    const [, explicitRetryable] = /retryable: (true|false)/.exec(callAt(source, from)) ?? [];
    const retryable = explicitRetryable === undefined ? status === "unavailable" : explicitRetryable === "true";
    return [{ code, status: toUpperSnakeCase(status), retryable, file }];
  });
}

/** All that the sources make, tests and simulated machines left out. */
function findAllUsages(): CodeUsage[] {
  const files = globSync("src/**/*.ts", { cwd: root }).filter(
    (path) => !/\.test\.ts$|\/testing\/|^src\/simulator\/(?:cluster|virtual)\/|etcd-errors\.ts$/.test(path),
  );
  const etcd = Object.values(etcdErrors).map((make): CodeUsage => {
    const { code, status, retryable } = make();
    return { code, status: statusNames.get(status) ?? "", retryable, file: "etcd-errors.ts" };
  });
  const byStatus = Object.values(GrpcStatus)
    .filter((status) => status !== GrpcStatus.ok)
    .map((status): CodeUsage => {
      const { code, retryable } = remoteError(status, "a text that is none of etcd's");
      return { code, status: statusNames.get(status) ?? "", retryable, file: "statuses" };
    });
  return [...files.flatMap(findUsagesIn), ...etcd, ...byStatus];
}

interface Row {
  readonly statuses: readonly string[];
  readonly retryable: string;
  readonly advice: string;
}

function readDocumentedRows(): Map<string, Row> {
  const page = readFileSync(new URL("docs/errors.md", root), "utf8");
  const rows = [...page.matchAll(/^\| `([A-Z0-9_]+)` \| ([^|]+) \| ([^|]+) \| ([^|]+) \|$/gm)];
  const codes = rows.map(([, code]) => code);
  assert.deepEqual([...new Set(codes)], codes, "a code has two rows");
  return new Map(
    rows.map(([, code = "", statuses = "", retryable = "", advice = ""]) => [
      code,
      { statuses: statuses.split(", "), retryable, advice },
    ]),
  );
}

/** No longer thrown, but released programs may still compare with them. */
const RETIRED = ["SAGA_OUTPUT"];

test("KnownErrorCode lists exactly the codes of the sources", () => {
  const listed = readFileSync(new URL("src/error-codes.ts", root), "utf8").match(/(?<=^ {2}\| ")\w+/gm);
  assert.deepEqual(new Set(listed), new Set([...findAllUsages().map(({ code }) => code), ...RETIRED]));
});

describe("the page of errors", () => {
  const usages = findAllUsages();
  const rows = readDocumentedRows();

  test("has every code of the sources", () => {
    const missing = usages.filter(({ code }) => !rows.has(code)).map(({ code, file }) => `${code} (${file})`);
    assert.deepEqual(missing, []);
  });

  test("has no code that is not in the sources", () => {
    const codes = new Set([...usages.map(({ code }) => code), ...RETIRED]);
    assert.deepEqual(
      [...rows.keys()].filter((code) => !codes.has(code)),
      [],
    );
  });

  test("says each status and each answer to whether it may be tried again, and no other", () => {
    for (const [code, { statuses, retryable, advice }] of rows) {
      const usagesOfCode = usages.filter((usage) => usage.code === code && usage.status !== null);
      if (usagesOfCode.length === 0) continue;
      assert.deepEqual(new Set<string | null>(statuses), new Set(usagesOfCode.map(({ status }) => status)), code);
      const retryableValues = new Set(usagesOfCode.map((usage) => (usage.retryable === true ? "yes" : "no")));
      assert.deepEqual(new Set(retryable.match(/\b(?:yes|no)\b/g)), retryableValues, code);
      assert.ok(advice.length > 10, code);
    }
  });
});
