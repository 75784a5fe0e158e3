import assert from "node:assert/strict";
import { test } from "node:test";
import type { Channel, ChannelCall } from "../../client/connection/channel.ts";
import { authenticate, status } from "../../shared/wire/methods.ts";
import { ClusterClient } from "./client.ts";
import type { Endpoint } from "./endpoints.ts";

for (const commandTimeoutMs of [1_000, 30_000]) {
  test(`the login uses the command timeout of ${commandTimeoutMs} ms`, async () => {
    const calls: [string, number][] = [];
    const channel = {
      call: ({ path }: { path: string }, _: unknown, { timeoutMs }: ChannelCall) => {
        calls.push([path, timeoutMs]);
        return Promise.resolve({ token: "t" });
      },
      onLost: () => undefined,
    } as unknown as Channel;
    const endpoints = [{ authority: "a:1", dial: () => Promise.resolve(channel) } as unknown as Endpoint];
    const user = { name: "root", password: "secret" };
    await new ClusterClient({ endpoints, dialTimeoutMs: 1, commandTimeoutMs, tls: null, user }).call(status, {});
    assert.deepEqual(calls, [
      [authenticate.path, commandTimeoutMs],
      [status.path, commandTimeoutMs],
    ]);
  });
}
