/** Checks that docs/data/kv.md lists exactly the top-level key prefixes that the client's sources use. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { test } from "node:test";
import { read, root } from "./page.ts";

/** The files that pass a variable to `namePrefix`, with the values that it takes. */
const VARIABLE_KINDS: Readonly<Record<string, readonly string[]>> = {
  "src/client/kv/names.ts": [],
  "src/transactions/saga/record.ts": ["saga", "tcc"],
  "src/work/operations/known-names.ts": ["queue", "task", "topic"],
  "src/work/queue/queue.ts": ["queue", "task"],
  "src/work/handlers/worker-registry.ts": ["queue", "task"],
};

/** Strings that start like a key, but are inner parts of keys, media types, module names and so on. */
const NOT_PREFIXES = [
  "application",
  "call",
  "candidate",
  "cluster",
  "in-doubt",
  "log",
  "migrations",
  "owner",
  "quorate",
  "records",
  "relay",
  "routines",
];

/** Other backends have their own layouts. PostgreSQL stores the same keys as Quorate and etcd. */
const sources = globSync(
  ["src/{api,brokers,client,work,transactions,backends}/**/*.ts", "src/integrations/merging/replica.ts"],
  {
    cwd: root,
  },
)
  .filter((file) => !/\.test\.ts$|\/testing\/|\/backends\/(?!postgres\/)/.test(file))
  .map((file) => ({ file, code: read(file).replace(/^ *(\/\*|\*|\/\/).*|from ".*"/gm, "") }));

test("the guide lists every reserved key prefix", () => {
  const variable = sources.filter(({ code }) => /\b(namePrefix|prefixOf)\((?!")/.test(code)).map(({ file }) => file);
  assert.deepEqual(variable.sort(), Object.keys(VARIABLE_KINDS).sort());

  const used = new Set(Object.values(VARIABLE_KINDS).flat());
  for (const { code } of sources) {
    for (const [, kind, literal] of code.matchAll(/\b(?:namePrefix|prefixOf)\("([^"]+)"|["`]([a-z][a-z-]{2,})\//g)) {
      used.add(kind ?? literal ?? "");
    }
  }
  const table = read("docs/data/kv.md").split("| Prefixes |")[1] ?? "";
  const listed = [...table.matchAll(/`([a-z-]+)\/`/g)].map(([, prefix = ""]) => prefix);
  assert.deepEqual(listed.sort(), [...used].filter((prefix) => !NOT_PREFIXES.includes(prefix)).sort());
});
