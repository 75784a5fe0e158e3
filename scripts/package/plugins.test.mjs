import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { cliFileUrls, inlineDashboard, inlineWorker, usesBuiltVersion } from "./file-locations.mjs";
import { lazyBuiltins, lazyDescriptors } from "./lazy-loading.mjs";
import { root } from "./project.mjs";

test("each bundler plugin fails the build if it did not find the code that it applies to", () => {
  for (const create of [cliFileUrls, inlineDashboard, inlineWorker, usesBuiltVersion, lazyBuiltins, lazyDescriptors]) {
    const plugin = create();
    assert.throws(() => plugin.buildEnd(), new RegExp(`the ${plugin.name} plugin did not find`));
  }
});

test("the error of a plugin that rewrites several files names only the files that it did not find", () => {
  const plugin = cliFileUrls();
  plugin.transform.handler("import.meta.url", join(root, "src/cli/dev/command.ts"));
  assert.throws(() => plugin.buildEnd(), /did not find import\.meta\.url in src\/cli\/simulate\/pool\.ts:/);
  plugin.transform.handler("import.meta.url", join(root, "src/cli/simulate/pool.ts"));
  assert.doesNotThrow(() => plugin.buildEnd());
});

test("a protobuf descriptor that would be created at import time fails the build", () => {
  const id = join(root, "src/shared/wire/gen/mvccpb/kv_pb.ts");
  const code = readFileSync(id, "utf8");
  const { handler } = lazyDescriptors().transform;
  assert.match(handler(code, id), /lazyObject\(\(\) => messageDesc\(/);
  for (const changed of ["messageDesc(\n", "otherDesc("]) {
    assert.throws(() => handler(code.replace("messageDesc(", changed), id), /update DESCRIPTOR_CALL/);
  }
});
