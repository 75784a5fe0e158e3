/** Runs the upgrade scenarios of entities within this version. Once a release has recorded them, its fixtures do that too. */
import { test } from "node:test";
import * as api from "../../src/index.ts";
import { temporaryDirectory } from "../../src/server/member/testing/users.ts";
import { entities } from "../upgrades/scenarios/entities.ts";

test("a restarted member resumes the stored state of entities", async (t) => {
  const dataDir = temporaryDirectory(t);
  const load = () => import("../../src/integrations/encryption/index.ts");
  for (const phase of ["write", "resume"]) {
    await using q = await api.start({ dataDir });
    for (const [name, scenario] of Object.entries(entities))
      await scenario[phase]({ api, load, q, name, saved: "", hasLeases: true, hasSessions: false, isBackup: false });
  }
});
