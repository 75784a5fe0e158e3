/** Steady sends, for tests that change something while a client runs. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";

/** Sends distinct values during `change`, which can wait for further deliveries. Returns the errors of failed sends. */
export async function underTraffic(
  send: (value: string) => Promise<unknown>,
  received: readonly string[],
  change: (delivered: () => Promise<void>) => Promise<void>,
): Promise<{ code: string }[]> {
  const [confirmed, errors] = [[] as string[], [] as { code: string }[]];
  const stop = new AbortController();
  const senders = ["a", "b", "c"].map(async (sender) => {
    for (let i = 0; !stop.signal.aborted; i++) {
      await send(sender + i).then(
        () => confirmed.push(sender + i),
        (error) => errors.push(error),
      );
      await sleep(50);
    }
  });
  const until = (check: () => boolean) =>
    eventually("messages arrive", () => assert.ok(check(), errors.at(-1)?.code ?? "no error"), { withinMs: 60_000 });
  const delivered = async (): Promise<void> => {
    const later = confirmed.length + 15;
    await until(() => received.includes(confirmed[later] ?? ""));
  };
  try {
    await delivered();
    await change(delivered);
    await delivered();
  } finally {
    stop.abort();
    await Promise.all(senders);
  }
  await until(() => confirmed.every((value) => received.includes(value)));
  return errors;
}
