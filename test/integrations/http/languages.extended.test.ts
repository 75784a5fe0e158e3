/** The Python and Go examples submit and run tasks. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { freePort } from "../../support/ports.ts";
import { INSTALL_TIMEOUT_MS, missing, output, PYTHON } from "../../support/programs.ts";
import { directory, listen, outage, q, secrets, serve } from "./handler-fixture.ts";
import { EXAMPLES, service } from "./languages-fixture.ts";

const GO = { name: "go", advice: "install Go 1.27", probe: ["go", "version"] };
const API_TOKEN = "a-token-for-the-tests-of-the-examples";

async function buildGo() {
  const binary = join(directory, "words");
  await output("go", ["build", "-o", binary, join(EXAMPLES, "words.go")], { timeoutMs: INSTALL_TIMEOUT_MS });
  return [binary];
}

for (const [program, build] of [
  [PYTHON, () => ["python3", join(EXAMPLES, "words.py")]],
  [GO, buildGo],
]) {
  const { name } = program;
  test(`the ${name} example submits tasks, runs them and checks signatures`, { skip: missing(program) }, async (t) => {
    const [[file, ...args], port] = [await build(), await freePort()];
    const typeUrl = `${await listen(t, taskApi({ types: [q.tasks.type(name)], authorize: API_TOKEN }))}/tasks/${name}`;
    const [url, next] = [`http://127.0.0.1:${port}/run?v=1`, { id: "next", secret: "the next secret for the tests" }];
    service(t, [file, ...args, "serve", String(port)], {
      SECRETS: JSON.stringify({ default: secrets, next: next.secret }),
    });
    serve(t, url, { name, http: { callback: { url: typeUrl, timeoutMs: 60_000 } } });
    const env = { API_TOKEN, no_proxy: "127.0.0.1" };
    const submit = (id, input) => output(file, [...args, "submit", typeUrl, id, JSON.stringify(input)], { env });

    assert.equal(await submit("short ü", { text: "één two" }), "2\n");
    assert.equal(await submit("long ü", { text: "one two three", seconds: 0.05 }), "3\n");
    await assert.rejects(submit("invalid", { text: 1 }), /text must be a string/);

    const warning = outage(`:${port}/run`);
    const wrong = serve(t, url, { name: `${name}-rotation`, http: { secrets: "not the secret of the service" } });
    const result = wrong.run({ text: "one" });
    assert.match(await warning, /status 401/);
    await wrong.worker.drain();
    serve(t, url, { name: `${name}-rotation`, http: { secrets: [next] } });
    assert.equal(await result, 1);
  });
}
