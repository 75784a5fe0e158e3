/** etcd's checks of what clients see while members restart or are replaced, on every engine. */
import { describe } from "node:test";
import { engineNames } from "../../../src/server/consensus/engine-names.ts";
import { skip } from "./go-tests.ts";
import { countSetting, register } from "./suite.ts";

/** The tests in tools/etcd-suites/robustness. */
const SCENARIOS = ["TestKubernetesKill", "TestLeasesKill", "TestKubernetesReplace", "TestLeasesReplace"];
const HISTORIES_PER_ENGINE = countSetting("QUORATE_ETCD_HISTORIES", SCENARIOS.length);

describe("etcd's robustness suite", { skip, concurrency: 3 }, () => {
  for (let round = 0; round < HISTORIES_PER_ENGINE; round++) {
    const at = round % SCENARIOS.length;
    for (const engine of engineNames) {
      const add = (suite: "robustness" | "e2e", name: string) =>
        register(`${name} on ${engine}, round ${round + 1}`, { suite, name, engine });
      add("robustness", SCENARIOS[at] as string);
      if (at === 0) add("e2e", "TestCtlV3ConsistentMemberList");
    }
  }
});
