/** The codec of the members encodes a group's inputs, and that of the parent only encrypts its counts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { encryptionReport } from "../../../src/integrations/encryption/report.ts";
import { onWrite, puts } from "../store-faults.ts";
import { counts, importRows, itemsOf, setUp } from "./fixture.ts";

const keys = [{ id: "k", secret: Buffer.alloc(32, 1) }];

test("the counts do not pass through a codec that knows only the application's values", async () => {
  const text = { encode: (value) => String(value.text), decode: (bytes) => ({ text: Buffer.from(bytes).toString() }) };
  for (const codec of [text, encrypted({ keys, codec: text })]) {
    let seen: unknown;
    const parent = async (_, task, rows) => {
      seen = [await rows.add("page", () => itemsOf(0, 2)), await rows.settled()];
    };
    const { run, startParent, startRows, imports } = setUp(parent, { parentOptions: { codec } });
    startParent();
    startRows();
    await run(imports.run({ text: "a" }));
    assert.deepEqual(seen, [2, counts({ done: 2 })]);
  }
});

test("the encryption report reads the keys of a group", async () => {
  const options = { codec: encrypted({ keys, allowPlaintext: true }) };
  const { run, q, startParent, submit } = setUp(importRows, { rowOptions: options, parentOptions: options });
  startParent();
  await submit();
  const { steps } = await run(encryptionReport(q));
  assert.deepEqual(
    steps.filter(({ action }) => action === "require-encryption").map(({ target, reasons }) => [target, reasons]),
    [
      ["task/import", []],
      ["task/row", []],
    ],
  );
});

test("the report counts a list that is not submitted yet for the members' type", async () => {
  for (const [rowOptions, expected] of [
    [{}, { plain: 1, encrypted: 0 }],
    [{ codec: encrypted({ keys }) }, { plain: 0, encrypted: 3 }],
  ]) {
    const { run, q, startParent, submit } = setUp(importRows, { rowOptions });
    onWrite(startParent().store, (writes) => (puts(writes, /\/\/groups\//) ? new Promise(() => undefined) : undefined));
    await submit({ size: 3 });
    const { types } = await run(encryptionReport(q));
    assert.deepEqual(
      types.find(({ location }) => location === "task/row"),
      { location: "task/row", ...expected },
    );
  }
});
