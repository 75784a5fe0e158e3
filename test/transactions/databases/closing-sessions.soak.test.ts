import { test } from "node:test";
import { MARIADB, MYSQL } from "../../support/mariadb-server.ts";
import { missing } from "../../support/programs.ts";
import { assertTransfersKeepTotal } from "./closing-sessions.ts";

for (const [label, kind, flags] of [
  ["mariadb", MARIADB, []],
  ["mysql", MYSQL, []],
  ["mysql-attached", MYSQL, ["--xa-detach-on-prepare=OFF"]],
] as const) {
  test(
    `${[kind.name, ...flags].join(" ")}: 1,000 transfers keep their total while sessions are closed, killed and cut off around the commit`,
    { skip: missing(kind), timeout: 1_800_000 },
    () => assertTransfersKeepTotal(label, 1_000, { kind, flags }),
  );
}
