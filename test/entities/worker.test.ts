/** The end of the worker that `start()` returns. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { defineWallets, setUp } from "./world.ts";

test("a fatal error of the messages rejects ended, and stops the alarms too", async () => {
  const { world, connect, refusal } = setUp();
  const { q, store } = connect();
  const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  for (const method of ["txn", "range"]) {
    const send = store[method].bind(store);
    store[method] = (request, call) =>
      /wallet.sends/.test(JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value)))
        ? Promise.reject(denied)
        : send(request, call);
  }
  const arm = (wallet) => wallet.setAlarm("ring", { delayMs: 1 });
  const definition = { methods: { arm }, alarms: { ring() {} } };
  await refusal(defineWallets(q, definition).start().ended, "PERMISSION_DENIED");
  const { q: other } = connect();
  await world.runUntil(defineWallets(other, definition).get("ada").arm());
  await world.advance(5_000);
  const wakes = await world.runUntil(Array.fromAsync(other.tasks.type("wallet/alarms").list()));
  assert.deepEqual(
    wakes.map(({ state }) => state),
    ["waiting"],
  );
});

test("a fatal error that nothing handles ends the process, and closing the client does not", async () => {
  const script = `
    import { QuorateError } from "../../src/errors.ts";
    import { defineWallets, setUp } from "./world.ts";
    const { world, run, connect } = setUp();
    const [closed, denied] = [connect(), connect()];
    defineWallets(closed.q).start();
    await world.advance(1_000);
    await run(closed.q.close());
    await world.advance(1_000);
    await new Promise(setImmediate);
    console.log("closed");
    denied.store.txn = denied.store.range = () => Promise.reject(new QuorateError("PERMISSION_DENIED", 7, "denied"));
    defineWallets(denied.q).start();
    await world.advance(60_000);`;
  const child = promisify(execFile)(process.execPath, ["--input-type=module", "-e", script], {
    cwd: import.meta.dirname,
  });
  await assert.rejects(child, { code: 1, stdout: "closed\n", stderr: /PERMISSION_DENIED/ });
});
