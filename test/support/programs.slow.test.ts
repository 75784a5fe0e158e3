import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { output } from "./programs.ts";

test("a server that is first on the PATH does not run in place of Debian's, but other programs do", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-path-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const names = ["etcd", "etcdctl", "glusterfsd", "haproxy", "nginx", "prometheus", "git"];
  for (const name of names) writeFileSync(join(folder, name), "#!/bin/sh\necho other\n", { mode: 0o755 });
  const script = `
    import { run } from ${JSON.stringify(import.meta.resolve("./programs.ts"))};
    for (const name of ${JSON.stringify(names)}) {
      if ((await run(name, ["--version"])).stdout.trim() === "other") console.log(name);
    }`;
  const env = { PATH: `${folder}${delimiter}${process.env["PATH"]}` };
  assert.equal(await output(process.execPath, ["--input-type=module", "--eval", script], { env }), "git\n");
});
