/** Events from before a restore that reach a link after it has read the restored store's token. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { replica } from "../../../../src/integrations/merging/index.ts";
import { Connection } from "./connection.ts";
import { MAP, REPLICA } from "./records.ts";
import { World } from "./world.ts";

/** Returns the shop's values of the hub's last write once the link has caught up, and how many watches the link opened. */
async function catchUp({ lateWrites, isRestored }) {
  const plan = { topology: "unlinked", unknownRate: 0, spikeRate: 0, clientsDetectRestores: false } as const;
  const world = new World({ replica }, 1, { plan: { ...plan, impatienceRate: 0 } });
  const [hub, shop] = world.sites;
  const [writer, app] = [hub, shop].map((site) => world.start({ site, writes: true, peers: [] }));
  const remote = new Connection(world, app, hub);
  const delivery = Promise.withResolvers<void>();
  const watch = remote.watch.bind(remote);
  let watches = 0;
  remote.watch = (request, options) => {
    const batches = watch(request, options);
    watches += 1;
    return {
      ready: batches.ready,
      async *[Symbol.asyncIterator]() {
        for await (const batch of batches) {
          await delivery.promise;
          yield batch;
        }
      },
    };
  };
  let values: string[] | undefined;
  world.call(app, "the script", async () => {
    await using link = replica(app.local, REPLICA).sync(remote);
    await link.caughtUp();
    for (let at = 0; at < lateWrites; at++) await writer.write("put", "key milk", null, {});
    if (isRestored) hub.restore([]);
    await writer.write("put", "key tea", null, {});
    remote.clock.after(1_000, delivery.resolve);
    await link.caughtUp();
    ({ values } = await replica(app.local, REPLICA).map(MAP).get("tea"));
  });
  await world.run(60_000, () => values !== undefined);
  assert.deepEqual(world.journal.violations, []);
  return { values, watches };
}

for (const lateWrites of [1, 3]) {
  const values = [`put${lateWrites}`];

  test(`caughtUp() waits for a restored store's write, despite late events (${lateWrites})`, async () => {
    assert.deepEqual(await catchUp({ lateWrites, isRestored: true }), { values, watches: 4 });
  });

  test(`late events without a restore do not restart the link (${lateWrites})`, async () => {
    assert.deepEqual(await catchUp({ lateWrites, isRestored: false }), { values, watches: 2 });
  });
}
