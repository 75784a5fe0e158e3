import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { MAX_SESSIONS, SESSION_MS, Sessions } from "./sessions.ts";

test("a session expires even while in use, and its client is closed", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const sessions = new Sessions();
  const close = mock.fn(() => Promise.resolve());
  const token = sessions.add({ close });
  t.mock.timers.tick(SESSION_MS - 1);
  assert.ok(sessions.get(token));
  t.mock.timers.tick(1);
  assert.equal(sessions.get(token), undefined);
  assert.equal(close.mock.callCount(), 1);
});

test("a login beyond the limit ends the least recently used session", async () => {
  const sessions = new Sessions();
  const close = mock.fn(() => Promise.resolve());
  const tokens = Array.from({ length: MAX_SESSIONS }, () => sessions.add({ close }));
  sessions.get(tokens[0] ?? "");
  sessions.add({ close });
  assert.deepEqual(
    tokens.filter((token) => !sessions.get(token)),
    [tokens[1]],
  );
  await sessions.endAll();
  assert.equal(close.mock.callCount(), MAX_SESSIONS + 1);
});
