import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageChannel, receiveMessageOnPort } from "node:worker_threads";
import * as fc from "fast-check";
import { type MessageBatch, MessageBatcher, unpack } from "./message-batch.ts";
import type { FromApplication, FromMember } from "./protocol.ts";

type Message = FromMember | FromApplication;

const message = fc
  .tuple(fc.maxSafeNat(), fc.string({ unit: "binary" }))
  .chain(([id, text]) =>
    fc.constantFrom<Message>(
      ...(["request", "cancel", "reply", "response"] as const).map((is) => ({ is, id })),
      { is: "open", id, path: text, metadata: { token: text } },
      { is: "taken", id, bytes: text.length },
      { is: "end", id, error: null },
      { is: "end", id, error: { status: 14, text } },
    ),
  );
const batch = fc.array(fc.tuple(message, fc.uint8Array({ maxLength: 1_500, size: "max" })), { minLength: 1 });

test("messages added during one event are sent as one batch, in order, each with its own bytes", async (t) => {
  const { port1, port2 } = new MessageChannel();
  t.after(() => port1.close());
  const parcels = new MessageBatcher<Message>(port1, { afterEvent: queueMicrotask });
  const forms = new Set<string>();
  await fc.assert(
    fc.property(batch, async (sent) => {
      for (const each of sent) parcels.add(...each);
      await Promise.resolve();
      const batch = receiveMessageOnPort(port2)?.message as MessageBatch;
      assert.equal(receiveMessageOnPort(port2), undefined);
      forms.add(typeof batch);
      const seen: [Message, Uint8Array][] = [];
      unpack(batch, (...each) => seen.push(each));
      assert.deepEqual(seen, sent);
    }),
  );
  assert.deepEqual([...forms].sort(), ["object", "string"]);
});
