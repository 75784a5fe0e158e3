/** Tests that `connect` fails with a useful error and never prints a secret. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { inspect } from "node:util";
import { QuorateError } from "../../../src/errors.ts";
import { freePort } from "../../support/ports.ts";
import { ChildClient } from "./child-client.ts";
import type { SuiteContext } from "./context.ts";
import { type Address, connectTo } from "./fixture.ts";
import type { HolderReport } from "./programs/holder.ts";
import { LIMIT } from "./steps.ts";

const timeout = LIMIT.timeoutMs;
const SHORT = { connectTimeoutMs: 1_000 };

function withoutSecret(code: RegExp, secret: string): (error: unknown) => true {
  return (error) => {
    assert.ok(error instanceof QuorateError, inspect(error));
    assert.match(error.code, code, error);
    assert.ok(!inspect(error, { depth: 8 }).includes(secret), `the error contains the secret: ${inspect(error)}`);
    return true;
  };
}

/** What these tests need from the lock suite or a message suite. */
interface Target extends Pick<SuiteContext, "server" | "address" | "proxy"> {
  readonly fixture: { readonly module: URL };
  connect(options: Address["options"], port: number): Promise<unknown>;
}

export function connecting(suite: Target): void {
  test("fails if the server is not running", { timeout }, async () => {
    const port = await freePort();
    const message = new RegExp(`^(?=.*${port})(?=.*refused)`, "is");
    await assert.rejects(suite.connect({ connectTimeoutMs: 5_000 }, port), { code: "UNAVAILABLE", message });
  });

  test("fails if the server does not respond, and lets the process exit", { timeout }, async () => {
    using proxy = await suite.proxy();
    proxy.freeze();
    const address = suite.address(SHORT, proxy.port);
    await using child = new ChildClient<HolderReport>("holder", suite.fixture.module, address, ["unused", "close"]);
    const report = await child.next();
    assert.ok(report.state === "failed");
    assert.equal(report.code, "UNAVAILABLE");
    assert.match(report.message, new RegExp(String(proxy.port)));
    await child.succeeded();
  });

  test("fails if the server speaks another protocol", { timeout }, async () => {
    const port = await freePort();
    await using server = createServer((socket) => {
      socket.on("error", () => undefined);
      socket.resume().end("220 mail.example ESMTP ready\r\n");
    });
    await once(server.listen(port, "127.0.0.1"), "listening");
    await assert.rejects(suite.connect(SHORT, port), { code: "UNAVAILABLE", message: new RegExp(String(port)) });
  });

  test("fails if the attempt is aborted", { timeout }, async () => {
    using proxy = await suite.proxy();
    proxy.freeze();
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 100);
    await assert.rejects(suite.connect({ signal: controller.signal }, proxy.port), { code: "ABORTED" });
  });

  test("fails if the URL or the credentials are wrong", { timeout }, async () => {
    const { port, wrongCredentials } = suite.server;
    const address = suite.address();
    const [scheme] = address.url.split(":");
    for (const url of [`ftp://127.0.0.1:${port}`, `ftp://me:s3cret@127.0.0.1:${port}`, `${scheme}://me:s3cret@[`]) {
      await assert.rejects(
        connectTo(suite.fixture.module, { ...address, url }),
        withoutSecret(/^INVALID_ARGUMENT$/, "s3cret"),
      );
    }
    if (wrongCredentials === undefined) return;
    const { url, options, secret } = wrongCredentials;
    await assert.rejects(
      connectTo(suite.fixture.module, { url, options: { connectTimeoutMs: timeout, ...options } }),
      withoutSecret(/^(AUTH_FAILED|PERMISSION_DENIED)$/, secret),
    );
  });
}
