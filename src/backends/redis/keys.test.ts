import assert from "node:assert/strict";
import { test } from "node:test";
import { slotOf } from "./connection/slot.ts";
import { keyOf, lockKeys } from "./keys.ts";

test("keys follow the documented layout", () => {
  assert.deepEqual(lockKeys("", "invoice/42"), { lock: "invoice/42", queue: "quorate:queue:{invoice/42}:invoice/42" });
  assert.deepEqual(lockKeys("app:", "a{b}"), { lock: "app:a{b}", queue: "app:quorate:queue:{b}:a{b}" });
  assert.equal(lockKeys("", "quorate:counter:a").lock, "quorate:lock:quorate:counter:a");
  assert.equal(keyOf("", "counter", "a"), "quorate:counter:a");
});

test("names with any arrangement of braces map to distinct keys, and a lock's wait queue is in the same hash slot as the lock", () => {
  const parts = ["{", "}", "é", ":", "quorate:"];
  let names = parts;
  for (let length = 1; length < 5; length++)
    names = [...parts, ...names.flatMap((name) => parts.map((part) => name + part))];
  names.push(lockKeys("", "é").queue, lockKeys("", "quorate:").lock, keyOf("", "counter", "é"));
  for (const prefix of ["", "app:", "{app}:"]) {
    const seen = new Set<string>();
    for (const name of names) {
      const { lock, queue } = lockKeys(prefix, name);
      assert.equal(slotOf(queue), slotOf(lock), lock);
      seen
        .add(lock)
        .add(queue)
        .add(keyOf(prefix, "counter", name));
    }
    assert.equal(seen.size, 3 * names.length);
  }
});
