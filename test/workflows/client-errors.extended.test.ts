/** The real errors of popular clients, as a replay on another worker sees them. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { GetObjectCommand, S3Client, S3ServiceException } from "@aws-sdk/client-s3";
import pg from "pg";
import { fromNpm } from "../support/install.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { setUpHandler } from "./handler-fixture.ts";
import { storedUnder } from "./store-faults.ts";

const CLIENTS = fromNpm("API clients", [
  "axios@1.23.0",
  "stripe@23.4.0",
  "ai@7.1.30",
  "@ai-sdk/openai@4.0.149",
  "zod@4.7.4",
]);
const load = createRequire(join(CLIENTS.directory, "index.js"));
const SECRET = "planted-credential";

/** Returns the URL of a server that gives one response, or breaks the connection if there is no status. */
async function serve(t, status, body, type = "application/json") {
  const headers = { "content-type": type, "retry-after": "0", "set-cookie": `session=${SECRET}`, connection: "close" };
  const server = createServer((request, response) =>
    request
      .resume()
      .on("end", () => (status ? response.writeHead(status, headers).end(body) : request.socket.destroy())),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return new URL(`http://127.0.0.1:${server.address().port}`);
}

const DECLINED = JSON.stringify({
  error: { type: "card_error", code: "card_declined", decline_code: "lost_card", message: "no" },
});
const viaAxios = (url) =>
  load("axios").post(`${url}?key=${SECRET}`, { secret: SECRET }, { proxy: false, headers: { "x-custom": SECRET } });

const CASES = {
  axios: async (t) => ({
    call: viaAxios(await serve(t, 402, DECLINED)),
    errors: [load("axios").AxiosError],
    read: (error) => [
      load("axios").isAxiosError(error),
      error.response.status,
      error.response.data.error.code,
      error.response.headers.get("Retry-After"),
    ],
    expected: [true, 402, "card_declined", "0"],
  }),
  "axios without a response": async (t) => ({
    call: viaAxios(await serve(t)),
    errors: [load("axios").AxiosError],
    read: (error) => [error.code, error.response, Boolean(error.request)],
    expected: ["ECONNRESET", undefined, true],
  }),
  fetch: async (t) => ({
    call: fetch(await serve(t), { headers: { authorization: SECRET } }),
    errors: [],
    read: (error) => [error instanceof TypeError, error.cause.code],
    expected: [true, "UND_ERR_SOCKET"],
  }),
  pg: async (t) => {
    const server = await PostgresServer.start();
    t.after(() => server.stop());
    return {
      call: server.query("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (1)"),
      errors: [pg.DatabaseError],
      read: (error) => [error instanceof pg.DatabaseError, error.code, error.constraint, error.hint],
      expected: [true, "23505", "t_pkey", undefined],
    };
  },
  Stripe: async (t) => {
    const { hostname, port } = await serve(t, 402, DECLINED);
    const stripe = load("stripe")(SECRET, { host: hostname, port, protocol: "http", telemetry: false });
    return {
      call: stripe.paymentIntents.create({ amount: 1, currency: "eur" }),
      errors: [stripe.errors.StripeCardError],
      read: (error) => [
        error instanceof stripe.errors.StripeCardError,
        error.decline_code,
        error.raw.decline_code,
        error.headers["retry-after"],
      ],
      expected: [true, "lost_card", "lost_card", "0"],
    };
  },
  AWS: async (t) => {
    const url = await serve(t, 400, `<Error><Code>ExpiredToken</Code><Token-0>${SECRET}</Token-0></Error>`, "text/xml");
    const credentials = { accessKeyId: SECRET, secretAccessKey: SECRET, sessionToken: SECRET };
    const client = new S3Client({
      endpoint: url.origin,
      region: "us-east-1",
      forcePathStyle: true,
      defaultsMode: "standard",
      credentials,
    });
    return {
      call: client.send(new GetObjectCommand({ Bucket: "bucket", Key: "key" })),
      errors: [S3ServiceException],
      read: (error) => [
        error instanceof S3ServiceException,
        error.name,
        error.$metadata.httpStatusCode,
        error.$response.statusCode,
      ],
      expected: [true, "ExpiredToken", 400, 400],
    };
  },
  ai: async (t) => {
    const { generateText, APICallError, RetryError } = load("ai");
    const openai = load("@ai-sdk/openai").createOpenAI({
      baseURL: (await serve(t, 429, DECLINED)).origin,
      apiKey: SECRET,
    });
    return {
      call: generateText({ model: openai.chat("model"), prompt: "x".repeat(10_000) }),
      errors: [RetryError, APICallError],
      read: (error) => [
        RetryError.isInstance(error),
        APICallError.isInstance(error.lastError),
        error.lastError.statusCode,
        error.errors[2].isRetryable,
      ],
      expected: [true, true, 429, true],
    };
  },
};

for (const [client, create] of Object.entries(CASES)) {
  test(`an error of ${client} takes the same branch in a replay, also as a cause, and stores no credential`, {
    skip: missing(client === "pg" ? POSTGRES : CLIENTS),
  }, async (t) => {
    const { call, errors, read, expected } = await create(t);
    const error = await call.then(assert.fail, (thrown) => thrown);
    for (const thrown of [error, new Error("wrapped", { cause: error })]) {
      const { start, define, run, world, warnings } = setUpHandler();
      const seen = [];
      const handler = async (_, { step, receive }) => {
        await step("call", () => Promise.reject(thrown)).catch((caught) =>
          seen.push(read(thrown === error ? caught : caught.cause)),
        );
        await receive("m");
      };
      const { task, worker } = await start(handler, { errors, attempts: 1 });
      await world.advance(500);
      await run(worker.drain());
      const stored = storedUnder(world, "task/")
        .map(({ value }) => value)
        .join();
      assert.match(stored, /"details"/);
      assert.ok(!stored.includes(SECRET), stored);
      define(handler, { errors, attempts: 1 }).start();
      await run(task.send("m", true).then(() => task.result()));
      assert.deepEqual([seen, warnings()], [[expected, expected], []]);
    }
  });
}
