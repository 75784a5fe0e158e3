import assert from "node:assert/strict";
import { parseAllDocuments, visit } from "yaml";
import { adopt, apply, checkUpgrade, render } from "./deployer.ts";
import { blocksOf } from "./manual.ts";
import { CURRENT, V0_8 } from "./namespace.ts";
import { scenario } from "./scenario.ts";

function withoutEmptyFields(objects: string): string {
  const documents = parseAllDocuments(objects);
  for (const document of documents) {
    visit(document, { Pair: (_, { value }) => (String(value) === "" ? visit.REMOVE : undefined) });
  }
  return documents.map((document) => JSON.stringify(document)).join("\n");
}

scenario("the manual repairs an adopted release of 0.8 for a tool that drops empty fields", (test) =>
  checkUpgrade(test, V0_8, async (deployer) => {
    await adopt(deployer, V0_8);
    const objects = withoutEmptyFields(await render(deployer, CURRENT));
    await assert.rejects(apply(deployer, objects), /may not be specified when `value` is not empty/);
    await test.k8s.shell(blocksOf("Adopted Helm releases of 0.8", "sh", "docs/upgrading.md").join(""));
    await apply(deployer, objects);
  }),
);
