/** `partitions.call()` with other HTTP clients and runtimes, each of which reports a refused connection in its own way. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { Application } from "../integrations/frameworks/application.ts";
import { RUNTIMES } from "../integrations/frameworks/packages.ts";
import { fromNpm } from "../support/install.ts";
import { BUN, DENO } from "../support/other-runtimes.ts";
import { freeUrl } from "../support/ports.ts";
import { missing } from "../support/programs.ts";
import { checkCalls } from "./transports.mjs";

const CLIENTS = fromNpm("HTTP clients", ["axios@1.23.0", "got@16.4.0"]);
const load = createRequire(join(CLIENTS.directory, "index.js"));
const timeout = 180_000;

for (const [name, post] of Object.entries({
  axios: (url) => load("axios").post(url, null, { proxy: false }),
  got: (url) => load("got").default.post(url),
})) {
  const options = { skip: missing(CLIENTS), timeout };
  test(`${name}: a call waits for a dead owner's successor, and runs once if it is redirected`, options, async () => {
    await checkCalls(post, await freeUrl());
  });
}

for (const { name, program, flags } of [BUN, DENO]) {
  test(`${name}: so does a call with fetch, and nodeListener streams`, {
    skip: missing(RUNTIMES),
    timeout,
  }, async (t) => {
    const args = [...flags, join(import.meta.dirname, "transports.mjs"), await freeUrl()];
    assert.match(await new Application(t).run(args, {}, program), /^passed$/m);
  });
}
