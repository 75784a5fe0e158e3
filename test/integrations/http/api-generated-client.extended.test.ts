/** Calls every operation with the Python client that OpenAPI Generator makes from the served document. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { z } from "zod";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { fromMavenJar, fromPip } from "../../support/install.ts";
import { missing, output } from "../../support/programs.ts";
import { listen } from "../dashboard/mounted.ts";
import { directory, q, serve, TOKEN, working } from "./api-fixture.ts";
import { documented } from "./api-proxy.ts";

const generator = fromMavenJar("OpenAPI Generator", "org.openapitools:openapi-generator-cli:7.27.0");
const python = fromPip("the generated client's packages", [
  "pydantic==2.14.4",
  "urllib3==2.8.0",
  "python-dateutil==4.0.0",
]);
const skip = missing(generator) || missing(python);

const approve = z.object({ by: z.string(), deputy: z.lazy(() => approve).optional() });
const documentAt = async ({ origin }) => await (await fetch(`${origin}/openapi.json`)).text();

async function order(_, task) {
  const note = await task.receive("note");
  await task.append("log", note);
  for (let count = 0; count < 2; count++) {
    const request = await task.receiveRequest("approve");
    await request.reply((request.value.deputy ?? request.value).by);
  }
  return note;
}

test("a generated Python client can use every operation", { skip }, async (t) => {
  const [long, delivered] = [q.tasks.type("long"), Promise.withResolvers()];
  const messages = { approve, several: z.array(approve) };
  const types = [long, working((n) => 2 * n, {}, "double"), working(order, { messages }, "order")];
  const served = await serve(t, long, { types, idsInQuery: true, publishMessageSchemas: true });
  const endpoint = await listen(t, (request, response) => {
    if (request.method === "POST") delivered.resolve(json(request).finally(() => response.writeHead(202).end()));
    else response.end();
  });
  const callback = { url: `${served.origin}/tasks/long`, timeoutMs: 3_600_000 };
  long.work(httpHandler(endpoint, { secrets: "s".repeat(32), callback }));
  await long.submit(null, { id: "1" });
  const [file, client] = [join(directory, "openapi.json"), join(directory, "client")];
  writeFileSync(file, await documentAt(served));
  const java = ["-XX:TieredStopAtLevel=1", "-jar", join(generator.directory, "openapi-generator-cli.jar")];
  await output("java", [...java, "generate", "-g", "python", "-i", file, "-o", client], { timeoutMs: 300_000 });
  const input = [
    `url, token, callback_token = ${JSON.stringify([served.origin, TOKEN, (await delivered.promise).callback.token])}`,
    ...documented("python"),
    readFileSync(new URL("api-generated-client.py", import.meta.url), "utf8"),
  ].join("\n");
  assert.equal(
    await output(join(python.directory, "bin/python"), ["-"], { input, env: { PYTHONPATH: client } }),
    "42\n",
  );
});

test("schemas are published only on request, under distinct names, and without those that JSON cannot express", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => undefined);
  const type = q.tasks.type("secret", { messages: { "a/b": z.string(), aB: z.number(), when: z.date() } });
  assert.doesNotMatch(await documentAt(await serve(t, type)), /tasks\/secret|secret_/);
  const { paths, components } = JSON.parse(await documentAt(await serve(t, type, { publishMessageSchemas: true })));
  assert.equal(paths["/tasks/secret/{id}/messages/a%2Fb"].post.operationId, "sendMessage_secret_a_b");
  const { secret_a_b, secret_aB_2, secret_when } = components.schemas;
  assert.deepEqual([secret_a_b, secret_aB_2, secret_when], [{ type: "string" }, { type: "number" }, {}]);
  assert.match(warnings.mock.calls.map((call) => call.arguments[0]).join(), /"when".*any value/);
});
