/** A restore in a window that random seeds do not hit: between a link's listing and the watch's event for a listed key. */
// Needs its own process: it registers module hooks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { replica } from "../../../../src/integrations/merging/index.ts";
import { Connection } from "./connection.ts";
import { loadVariant } from "./load.ts";
import { MAP, REPLICA } from "./records.ts";
import { type Build, World } from "./world.ts";

/** Returns the hub's values once the link has caught up. */
async function restoreAfterListing(build: Build): Promise<string[]> {
  const plan = { topology: "unlinked", unknownRate: 0, spikeRate: 0, clientsDetectRestores: true } as const;
  const world = new World(build, 1, { plan });
  const [hub, shop] = world.sites;
  const app = world.start({ site: shop, writes: true, peers: [] });
  const remote = new Connection(world, app, hub);
  const range = remote.range.bind(remote);
  remote.range = async (request, options) => {
    remote.range = range;
    remote.delayWatches(1_000);
    // Another link copies the shop's write, after this one has read the hub's token.
    for (const command of shop.backup()) hub.execute(command);
    const page = await range(request, options);
    hub.restore([]);
    hub.writeOtherKey();
    remote.faults.cutWatches();
    return page;
  };
  let values: string[] | undefined;
  world.call(app, "the script", async () => {
    await app.write("put", "key tea", null, {});
    await using link = build.replica(app.local, REPLICA).sync(remote);
    await link.caughtUp();
    ({ values } = await build.replica(remote, REPLICA).map(MAP).get("tea"));
  });
  await world.run(60_000, () => values !== undefined);
  assert.deepEqual(world.journal.violations, []);
  assert.ok(values !== undefined, "the link did not catch up");
  return values;
}

test("a link copies a record that a restore removes just after it was listed", async () => {
  assert.deepEqual(await restoreAfterListing({ replica }), ["put0"]);
});

test("a link that trusts the listing does not", async () => {
  const patch = {
    file: "src/integrations/merging/sync/compare.ts",
    text: " || revision > watched",
    replacement: "",
  };
  assert.deepEqual(await restoreAfterListing(await loadVariant({ name: "trusted-listing", patches: [patch] })), []);
});
