/** Checks the task API against its OpenAPI document, with requests that schemathesis generates from a fixed seed. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { promisify } from "node:util";
import { httpHandler, taskApi } from "../../../src/integrations/http/index.ts";
import { fromPip } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { listen } from "../dashboard/mounted.ts";
import { directory, q, TOKEN, working } from "./api-fixture.ts";

const schemathesis = fromPip("schemathesis", ["schemathesis==4.32.5"]);
const skip = missing(schemathesis);

// Generated types and IDs would give only 404. Submissions have generated IDs.
const IDS = { getTask: "done", cancelTask: "done", followStream: "done", sendMessage: "inbox", sendRequest: "echo" };
const configWith = (callbackToken) => `
headers = { Authorization = "Bearer ${TOKEN}" }
[parameters]
"path.type" = "job"
[checks]
# A request with a short waitMs gets 504.
not_a_server_error.expected-statuses = ["2xx", "4xx", 504]
# The default list lacks 413.
negative_data_rejection.expected-statuses = ["4xx"]
# JSON Schema cannot express limits in bytes, or which integers JavaScript would round.
positive_data_acceptance.enabled = false
[[operations]]
include-operation-id = "callBack"
parameters = { "path.type" = "long-job", "path.id" = "accepted" }
headers = { Authorization = "Bearer ${callbackToken}" }
${Object.entries(IDS)
  .map(
    ([operation, id]) => `[[operations]]
include-operation-id = "${operation}"
parameters = { "path.type" = "job", "path.id" = "${id}"${id === "inbox" ? "" : ', "path.name" = "s"'} }`,
  )
  .join("\n")}`;

test("the API conforms to its OpenAPI document", { skip }, async (t) => {
  const handler = async (input, task) => {
    while (task.id === "echo") {
      const request = await task.receiveRequest("s");
      await request.reply(request.value);
    }
    await task.append("s", input);
    return input;
  };
  const type = working(handler, {}, "job");
  await (await type.submit({ a: 1 }, { id: "done" })).result();
  await type.submit(null, { id: "inbox", delayMs: 86_400_000 });
  await type.submit(null, { id: "echo" });
  const longJob = q.tasks.type("long-job");
  await using api = taskApi({ types: [type, longJob], authorize: TOKEN });
  const succeeded = new Set();
  const origin = await listen(t, (request, response) => {
    const route = `${request.method} ${request.url.split("?")[0].split("/")[4] ?? "task"}`;
    response.on("finish", () => response.statusCode < 300 && request.url.startsWith("/tasks") && succeeded.add(route));
    api(request, response);
  });
  const delivered = Promise.withResolvers();
  const endpoint = await listen(t, (request, response) =>
    request.method !== "POST"
      ? response.end()
      : delivered.resolve(json(request).finally(() => response.writeHead(202).end())),
  );
  const callback = { url: `${origin}/tasks/long-job`, timeoutMs: 3_600_000 };
  longJob.work(httpHandler(endpoint, { secrets: "s".repeat(32), callback })).on("failed", () => undefined);
  await longJob.submit(null, { id: "accepted" });
  writeFileSync(join(directory, "openapi.json"), await (await fetch(`${origin}/openapi.json`)).text());
  writeFileSync(join(directory, "schemathesis.toml"), configWith((await delivered.promise).callback.token));
  const flags =
    "--phases=coverage,fuzzing --seed=1 --max-examples=30 --request-timeout=120 --suppress-health-check=all --no-color";
  const args = [
    "run",
    "openapi.json",
    `--url=${origin}`,

    ...flags.split(" "),
  ];
  const options = { cwd: directory, env: { ...process.env, no_proxy: "*" }, signal: t.signal };
  const { stdout } = await promisify(execFile)(join(schemathesis.directory, "bin/schemathesis"), args, options).catch(
    (error) => assert.fail(`${error.message}\n${error.stdout}`),
  );
  t.diagnostic(/\d+ generated.*/.exec(stdout)[0]);
  assert.deepEqual(
    succeeded,
    new Set(["PUT task", "GET task", "POST cancel", "POST messages", "POST requests", "GET streams", "POST callback"]),
  );
});
